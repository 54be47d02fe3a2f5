// The table helium.merges, which has a row for each merge into a database (docs/internals/merge.md). A merge inserts
// its row in its own transaction, so the row exists if and only if the merge happened. Errors: those of the session.

#pragma once

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/result.h"
#include "diff/base/session.h"
#include "diff/merge/locks.h"
#include "diff/merge/merge_input.h"

namespace helium::diff::merge {

// Begins a transaction whose commit is durable, and that the server aborts soon if this process dies.
Status begin_writing(Session& session);
// Makes the settings of begin_writing() again, after SQL of the user has run.
Status restore_writing_settings(Session& session);

// Takes the advisory lock that every merge holds until its transaction ends. Errors: also those of take_locks().
Status lock_merges(Session& session, Deadline deadline);

// Creates the schema "helium" and a table in it that all roles may read, unless they exist.
Status create_helium_table(Session& session, std::string_view name, std::string_view columns);

// What the target's log says about a request.
struct MergeHistory {
  std::optional<uint64_t> committed_xid;  // It is set if the request has been merged.
  std::string previous;  // The request id of the newest complete merge from the source's branch, or an empty string.
  // The display names of the tables that were selected in merges from that branch since then.
  std::set<std::string> partly_merged_tables;
};

Result<MergeHistory> read_history(Session& session, const MergeInput& input);

// Inserts the row, and returns the id of the transaction. `selected_tables` is absent for a complete merge.
Result<uint64_t> record_merge(Session& session, const MergeInput& input,
                              const std::optional<std::vector<std::string>>& selected_tables);

// The job "merges".
Result<nlohmann::json> run_merges_job(const nlohmann::json& job);

}  // namespace helium::diff::merge
