// The table helium.merges, which has a row for each merge into a database (docs/internals/merge.md). A merge inserts
// its row in its own transaction, so the row exists if and only if the merge happened. Errors: those of the session.

#pragma once

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <string_view>

#include "common/base/result.h"
#include "diff/base/session.h"
#include "diff/file/summary.h"
#include "diff/merge/locks.h"
#include "diff/merge/merge_history.h"
#include "diff/merge/merge_input.h"
#include "diff/merge/outcome.h"

namespace helium::diff::merge {

// Begins a transaction whose commit is durable, and that the server aborts soon if this process dies.
Status begin_writing(Session& session);
// Makes the settings of begin_writing() again, after SQL of the user has run.
Status restore_writing_settings(Session& session);

// Creates the schema "helium" and a table in it that all roles may read, unless they exist.
Status create_helium_table(Session& session, std::string_view name, std::string_view columns);

// Begins the transaction of a merge, waits until no other merge runs, gives up the rights of a superuser, and reads the
// table. Errors: also those of take_locks() and give_up_superuser().
Result<MergeHistory> begin_merge(Session& session, Deadline deadline);

// Returns the row for a request, without its position. `summary` is that of its diff. It is pure.
LoggedMerge describe_request(const MergeInput& input, const Summary& summary, const MergeHistory& history);
// Adds a problem if the request would repeat an undo or a migration. It is pure.
void check_history(const MergeHistory& history, const LoggedMerge& request, Outcome& outcome);

// Inserts the row with the identities of `outcome` and their HMAC-SHA256, and returns the id of the transaction.
// Errors: also kInvalid if the identities are too large.
Result<uint64_t> record_merge(Session& session, const LoggedMerge& row, const Outcome& outcome,
                              const std::string& signing_key);

// The job "merges".
Result<nlohmann::json> run_merges_job(const nlohmann::json& job);

}  // namespace helium::diff::merge
