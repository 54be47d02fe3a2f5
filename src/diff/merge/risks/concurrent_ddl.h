// Finds out whether another transaction has changed a table between the merge's reading of the schema and its lock. The
// merge's plan and its checks for risks are then out of date. Errors: those of the session.

#pragma once

#include <string>

#include "diff/base/session.h"

namespace helium::diff::merge {

// Both fields are the text of an array.
struct KnownDdl {
  std::string transactions;  // They have written the present tables, their parts, the enums and the functions.
  std::string tables;        // OIDs
};

// Call it before reading the schema.
Result<KnownDdl> read_known_ddl(Session& session);

// Returns true if a transaction that is neither in `known` nor the session's own has dropped a table, or has created or
// changed a table, an enum or a function. A partition counts only if the session has locked it, because some
// applications create them all the time.
Result<bool> has_concurrent_ddl(Session& session, const KnownDdl& known);

}  // namespace helium::diff::merge
