// Runs a user's migration: in a merge, and in the job "migrate", which runs it on a copy of the merge base
// (docs/internals/merge.md). Errors: those of the session.

#pragma once

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <set>
#include <string>
#include <vector>

#include "diff/base/session.h"
#include "diff/merge/outcome.h"

namespace helium::diff::merge {

// A partition or a child that a remaining table has lost.
struct RemovedChild {
  std::string name;  // as in SQL
  uint32_t oid = 0, parent_oid = 0;
};

struct MigrationEffects {
  std::vector<std::string> changed_objects;                // each with its type, and whether it exists afterwards
  std::set<uint32_t> written_tables, tables_with_inserts;  // their OIDs, or those of their roots
  std::vector<RemovedChild> removed_children;
};

// Runs the SQL in the session's transaction, and adds the numbers of rows that it has written to `outcome`.
Result<MigrationEffects> migrate(Session& session, const std::string& sql, Outcome& outcome);

// Its result is that of a merge, with the additional fields "changes_schema" and "to_base", which has the identities
// from the copy to the base. It has the partial effects of the copy.
Result<nlohmann::json> run_migrate_job(const nlohmann::json& job);

}  // namespace helium::diff::merge
