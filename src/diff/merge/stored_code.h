// Finds the code that a merge's scripts leave in the target and that other roles will run later, such as a trigger, and
// their changes to roles. The code
// then has their rights, so a reviewer must know of it. The list comes from the target's own catalog, and so does not
// depend on the source's server or on the text of the scripts.

#pragma once

#include <map>
#include <string>
#include <vector>

#include "diff/base/session.h"
#include "diff/merge/outcome.h"

namespace helium::diff::merge {

// The key identifies an object and its definition.
using StoredCodeList = std::map<std::string, StoredCode>;

// Lists all such objects of the database. Errors: those of Session.
Result<StoredCodeList> read_stored_code(Session& session);

// Returns the objects that are new or have another definition. It is pure.
std::vector<StoredCode> changed_code(const StoredCodeList& before, const StoredCodeList& after);
// Returns the SHA-256 of such a list, in hexadecimal. It is pure.
std::string digest_of(const std::vector<StoredCode>& code);

}  // namespace helium::diff::merge
