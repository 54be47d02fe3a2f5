// Finds out whether another transaction has changed a table between the merge's reading of the schema and its lock. The
// merge's plan and its checks for risks are then out of date. Errors: those of the session.

#pragma once

#include <string>

#include "diff/base/session.h"

namespace helium::diff::merge {

// Returns the ids of the transactions that have written the present tables, their parts and the functions,
// as the text of an array. Call it before reading the schema.
Result<std::string> read_ddl_transactions(Session& session);

// Returns true if a transaction that is neither in `known` nor the session's own has created or changed a table or a
// function. A partition counts only if the session has locked it, because some applications create them all the time.
Result<bool> has_concurrent_ddl(Session& session, const std::string& known);

}  // namespace helium::diff::merge
