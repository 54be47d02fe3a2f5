#include "diff/merge/merge_log.h"

#include <fmt/format.h>

#include <memory>
#include <nlohmann/json.hpp>

#include "common/base/lsn.h"
#include "common/base/sha256.h"
#include "common/base/text/json.h"
#include "diff/base/quote.h"
#include "diff/merge/demotion.h"
#include "diff/merge/rows/row_decision.h"

namespace helium::diff::merge {
namespace {

constexpr int64_t kAdvisoryLockKey = 0x68656c69756d4d47;  // "heliumMG". All releases must use the same key.

// The control plane stores the identities of each merge. This is enough for about 200,000 objects and columns.
constexpr size_t kMaxIdentitiesBytes = 8 << 20;

// The statistics target makes ANALYZE of a stage fast. Its key is unique, so a small sample describes it well.
// Another replication role would skip the foreign keys, but not every role may name that setting.
constexpr const char* kWritingSettings = R"(
  SET LOCAL synchronous_commit = on; SET LOCAL client_connection_check_interval = 1000;
  SET LOCAL idle_in_transaction_session_timeout = '10min'; SET LOCAL lock_timeout = '5s';
  SET LOCAL work_mem = '32MB'; SET LOCAL cursor_tuple_fraction = 1; SET LOCAL default_statistics_target = 10;
  SELECT set_config('session_replication_role', 'origin', true)
  WHERE current_setting('session_replication_role') <> 'origin')";

constexpr const char* kMergesColumns = R"(
  number bigint NOT NULL UNIQUE, request_id text PRIMARY KEY, kind text NOT NULL,
  source_branch_id text NOT NULL, source_timeline_id text NOT NULL, source_lsn pg_lsn NOT NULL, base_lsn pg_lsn NOT NULL,
  tables text[] NOT NULL, reverted text[] NOT NULL, migration_digest text NOT NULL,
  rows_xid bigint NOT NULL, replaces_rows boolean NOT NULL,
  lsn pg_lsn NOT NULL, xid bigint NOT NULL, merged_at timestamptz NOT NULL, merged_by text NOT NULL,
  identities text NOT NULL)";

constexpr const char* kInsertMerge = R"(
  INSERT INTO helium.merges (number, request_id, kind, source_branch_id, source_timeline_id, source_lsn, base_lsn, tables,
                             reverted, migration_digest, rows_xid, replaces_rows, lsn, xid, merged_at, merged_by,
                             identities)
  VALUES ((SELECT coalesce(max(number), 0) + 1 FROM helium.merges), $1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11,
          pg_current_wal_insert_lsn(), pg_current_xact_id()::text::bigint, clock_timestamp(), current_user, $12)
  RETURNING xid)";

// Every merge holds this lock until its transaction ends.
Status lock_merges(Session& session, Deadline deadline) {
  return take_locks(session,
                    {{"the database for a merge", fmt::format("SELECT pg_advisory_xact_lock({})", kAdvisoryLockKey)}},
                    deadline);
}

std::string sign(const nlohmann::json& identities, const std::string& key) {
  return fmt::format("{:02x}", fmt::join(hmac_sha256(as_bytes(key), {as_bytes(identities.dump())}), ""));
}

// read_history() must have checked the table. The owner of each branch that has the row can change it, but the
// identities serve all branches.
Result<MergedIdentities> read_identities(Session& session, const std::string& request_id, const std::string& key) {
  HELIUM_ASSIGN(
      const Row row,
      session.query_one(
          "SELECT CASE WHEN octet_length(identities) <= $2 THEN identities ELSE '' END FROM helium.merges WHERE request_id = $1",
          {request_id, std::to_string(kMaxIdentitiesBytes)}));
  try {
    nlohmann::json identities = parse_json(row.text(0));
    const std::string signature = identities.at("signature").get<std::string>();
    identities.erase("signature");
    if (equal_secrets(as_bytes(signature), as_bytes(sign(identities, key)))) return identities.get<MergedIdentities>();
  } catch (const nlohmann::json::exception&) {  // This gets the same error as a wrong signature.
  }
  return fail(ErrorCode::kInvalid, fmt::format("the row of {} in helium.merges was changed", request_id),
              "Restore the row, or close the merge request and do not merge that branch again.");
}

}  // namespace

Status begin_writing(Session& session) {
  HELIUM_TRY(session.execute(fmt::format("BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; {}", kWritingSettings)));
  return {};
}

Status restore_writing_settings(Session& session) {
  HELIUM_TRY(session.execute("RESET ROLE"));
  HELIUM_TRY(session.restore_settings());
  HELIUM_TRY(session.execute(kWritingSettings));
  return {};
}

// IF NOT EXISTS would need the privilege to create the object even if it exists.
Status create_helium_table(Session& session, std::string_view name, std::string_view columns) {
  HELIUM_ASSIGN(const Row found, session.query_one("SELECT to_regnamespace('helium'), to_regclass($1)",
                                                   {fmt::format("helium.{}", name)}));
  if (found.is_null(0)) HELIUM_TRY(session.execute("CREATE SCHEMA helium; GRANT USAGE ON SCHEMA helium TO PUBLIC"));
  if (found.is_null(1)) {
    HELIUM_TRY(session.execute(
        fmt::format("CREATE TABLE helium.{0} ({1}); GRANT SELECT ON helium.{0} TO PUBLIC", name, columns)));
  }
  return {};
}

Result<MergeHistory> begin_merge(Session& session, Deadline deadline) {
  HELIUM_TRY(begin_writing(session));
  HELIUM_TRY(lock_merges(session, deadline));
  HELIUM_TRY(give_up_superuser(session, deadline));
  return read_history(session);
}

LoggedMerge describe_request(const MergeInput& input, const Summary& summary, const MergeHistory& history) {
  LoggedMerge row{.request_id = input.request_id,
                  .kind = !input.is_undo                  ? "merge"
                          : summary.table_filters.empty() ? "undo"
                                                          : "partial_undo",
                  .source_branch_id = input.source.branch_id,
                  .source_timeline_id = input.source.timeline_id,
                  .source_lsn = lsn_number(input.source.lsn)};
  if (!input.is_undo) {
    if (!input.migration.empty()) row.migration_digest = hash_values({input.migration}, 32);
    return row;
  }
  row.base_lsn = lsn_number(input.base_lsn);
  row.reverted = find_reverted(history, row, input.reverted_xid);
  for (const DiffTable& table : summary.tables) {
    for (const std::optional<Relation>& side : {table.a, table.b})
      if (side) row.tables.insert({side->display_name(), std::to_string(side->oid)});
  }
  return row;
}

void check_history(const MergeHistory& history, const LoggedMerge& request, Outcome& outcome) {
  if (const LoggedMerge* undo = find_earlier_undo(history, request)) {
    outcome.problems.push_back(
        {.kind = "already_undone",
         .message = fmt::format("{} has already undone these changes", undo->request_id),
         .hint =
             "To reverse that, run 'helium undo merge' with its id. If it left out some tables, name the remaining ones with --table."});
  }
  const LoggedMerge* previous = nullptr;
  for (const LoggedMerge& row : history) {
    if (request.kind != "merge" || row.kind != "merge" || row.source_branch_id != request.source_branch_id) continue;
    previous = &row;
    if (request.migration_digest.empty() || row.migration_digest != request.migration_digest) continue;
    outcome.problems.push_back(
        {.kind = "already_migrated",
         .message = fmt::format("{} has already run this migration of the branch", row.request_id),
         .hint =
             "To run the same statements again, change their text, for example with a comment. If that merge was undone, undo the undo, or run the corrected migration on a new branch and merge that."});
  }
  if (previous != nullptr && is_undone(history, *previous)) {
    outcome.not_merged.push_back(
        {"merge " + previous->request_id,
         "It was undone, and its changes do not come again. To get them back, undo the undo."});
  }
}

Result<uint64_t> record_merge(Session& session, const LoggedMerge& row, const Outcome& outcome,
                              const std::string& signing_key) {
  nlohmann::json signed_identities = outcome.identities;
  signed_identities["signature"] = sign(signed_identities, signing_key);
  const std::string identities = signed_identities.dump();
  if (identities.size() > kMaxIdentitiesBytes) {
    return fail(ErrorCode::kInvalid, "record the merge: the branch has too many new objects and columns",
                "Create its tables in the target instead, and copy their rows with pg_dump.");
  }
  HELIUM_TRY(create_helium_table(session, "merges", kMergesColumns));
  HELIUM_ASSIGN(
      const Row inserted,
      session.query_one(kInsertMerge, {row.request_id, row.kind, row.source_branch_id, row.source_timeline_id,
                                       to_string(Lsn(row.source_lsn)), to_string(Lsn(row.base_lsn)),
                                       array_text({row.tables.begin(), row.tables.end()}),
                                       array_text({row.reverted.begin(), row.reverted.end()}), row.migration_digest,
                                       std::to_string(row.rows_xid), row.replaces_rows ? "t" : "f", identities}));
  HELIUM_TRY(session.execute("SET CONSTRAINTS ALL IMMEDIATE"));
  return static_cast<uint64_t>(inserted.number(0));
}

Result<nlohmann::json> run_merges_job(const nlohmann::json& job) {
  HELIUM_ASSIGN(const std::unique_ptr<Session> session, Session::connect(job.at("target")));
  const std::string awaited_id = job.value("wait_for", ""), wanted_id = job.value("identities_of", awaited_id);
  if (!awaited_id.empty()) {
    // A backend that can still commit a merge holds the lock. A standby does not see that lock, and refuses this
    // transaction.
    HELIUM_TRY(begin_writing(*session));
    HELIUM_TRY(lock_merges(*session, std::chrono::steady_clock::now() + parse_lock_timeout(job)));
  }
  HELIUM_ASSIGN(const MergeHistory history, read_history(*session));
  nlohmann::json merges = nlohmann::json::array();
  nlohmann::json result = nlohmann::json::object();
  for (const LoggedMerge& row : history) {
    merges.push_back({{"request_id", row.request_id},
                      {"xid", row.xid},
                      {"kind", row.kind},
                      {"lsn", to_string(Lsn(row.lsn))},
                      {"source_timeline_id", row.source_timeline_id},
                      {"source_lsn", to_string(Lsn(row.source_lsn))}});
    if (row.request_id != wanted_id || wanted_id.empty()) continue;
    HELIUM_ASSIGN(result["identities"], read_identities(*session, wanted_id, job.value("signing_key", "")));
  }
  result["merges"] = std::move(merges);
  return Result<nlohmann::json>(std::in_place, std::move(result));
}

}  // namespace helium::diff::merge
