#include "diff/merge/merge_log.h"

#include <fmt/format.h>

#include <memory>
#include <nlohmann/json.hpp>

#include "diff/base/quote.h"
#include "diff/merge/outcome.h"
#include "diff/merge/target_table.h"

namespace helium::diff::merge {
namespace {

constexpr int64_t kAdvisoryLockKey = 0x68656c69756d4d47;  // "heliumMG". All releases must use the same key.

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
  source_branch_id text NOT NULL, source_timeline_id text NOT NULL, source_lsn pg_lsn NOT NULL,
  generation bigint NOT NULL, tables text[], xid bigint NOT NULL, merged_at timestamptz NOT NULL,
  merged_by text NOT NULL)";

constexpr const char* kInsertMerge = R"(
  INSERT INTO helium.merges (number, request_id, kind, source_branch_id, source_timeline_id, source_lsn, generation,
                             tables, xid, merged_at, merged_by)
  VALUES ((SELECT coalesce(max(number), 0) + 1 FROM helium.merges), $1, $2, $3, $4, $5, $6, $7,
          pg_current_xact_id()::text::bigint, clock_timestamp(), current_user)
  RETURNING xid)";

constexpr const char* kSelectMerges = R"(
  SELECT request_id, kind, source_branch_id, source_timeline_id, source_lsn, generation, xid,
         to_char(merged_at, 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"'), number FROM helium.merges)";

// Whoever has created the table could otherwise make a query of it run their code, with the rights of this session.
constexpr const char* kIsPlainTable = R"(
  SELECT relkind = 'r' AND relchecks = 0 AND NOT EXISTS (
    SELECT FROM pg_attribute WHERE attrelid = c.oid AND atttypid >= 16384
    UNION ALL SELECT FROM pg_index WHERE indrelid = c.oid AND (indexprs IS NOT NULL OR indpred IS NOT NULL)
    UNION ALL SELECT FROM pg_statistic_ext WHERE stxrelid = c.oid
    UNION ALL SELECT FROM pg_inherits WHERE inhparent = c.oid)
  FROM pg_class c WHERE oid = $1)";

// Returns the newest rows that satisfy `condition`.
Result<std::vector<Row>> select_merges(Session& session, std::string_view condition, const Values& parameters,
                                       size_t limit) {
  HELIUM_ASSIGN(const uint32_t oid, find_relation(session, "helium.merges"));
  if (oid == 0) return std::vector<Row>();
  HELIUM_ASSIGN(const Row table, session.query_one(kIsPlainTable, {std::to_string(oid)}));
  if (!table.boolean(0)) {
    return fail(ErrorCode::kInvalid, "helium.merges is not the table that Helium creates",
                "Rename it, or remove what was added to it.");
  }
  return session.query(fmt::format("{} WHERE {} ORDER BY number DESC LIMIT {}", kSelectMerges, condition, limit),
                       parameters);
}

nlohmann::json merge_json(const Row& row) {
  return {{"request_id", row.text(0)},
          {"kind", row.text(1)},
          {"source", {{"branch_id", row.text(2)}, {"timeline_id", row.text(3)}, {"lsn", row.text(4)}}},
          {"generation", row.number(5)},
          {"xid", row.number(6)},
          {"merged_at", row.text(7)}};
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

Status lock_merges(Session& session, Deadline deadline) {
  return take_locks(session,
                    {{"the database for a merge", fmt::format("SELECT pg_advisory_xact_lock({})", kAdvisoryLockKey)}},
                    deadline);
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

Result<MergeHistory> read_history(Session& session, const MergeInput& input) {
  MergeHistory history;
  HELIUM_ASSIGN(const uint32_t oid, find_relation(session, "helium.merges"));
  if (oid == 0) return history;
  HELIUM_ASSIGN(const std::vector<Row> own, select_merges(session, "request_id = $1", {input.request_id}, 1));
  if (!own.empty()) history.committed_xid = own[0].number(6);
  HELIUM_ASSIGN(const std::vector<Row> complete,
                select_merges(session, "kind = 'merge' AND source_branch_id = $1", {input.source.branch_id}, 1));
  if (!complete.empty()) history.previous = complete[0].text(0);
  HELIUM_ASSIGN(const std::vector<Row> tables,
                session.query("SELECT DISTINCT unnest(tables) FROM helium.merges "
                              "WHERE kind = 'partial' AND source_branch_id = $1 AND number > $2",
                              {input.source.branch_id, complete.empty() ? "0" : complete[0].text(8)}));
  for (const Row& row : tables) history.partly_merged_tables.insert(row.text(0));
  return history;
}

Result<uint64_t> record_merge(Session& session, const MergeInput& input,
                              const std::optional<std::vector<std::string>>& selected_tables) {
  HELIUM_TRY(create_helium_table(session, "merges", kMergesColumns));
  const char* const kind = input.is_undo ? "undo" : selected_tables ? "partial" : "merge";
  HELIUM_ASSIGN(
      const Row row,
      session.query_one(kInsertMerge, {input.request_id, kind, input.source.branch_id, input.source.timeline_id,
                                       input.source.lsn, std::to_string(input.generation),
                                       selected_tables ? Value(array_text(*selected_tables)) : Value()}));
  return static_cast<uint64_t>(row.number(0));
}

Result<nlohmann::json> run_merges_job(const nlohmann::json& job) {
  const auto field = [&job](const char* key) {
    return job.contains(key) && !job[key].is_null() ? Value(job[key].get<std::string>()) : Value();
  };
  HELIUM_ASSIGN(const std::unique_ptr<Session> session, Session::connect(job.at("target")));
  nlohmann::json result = {{"merges", nlohmann::json::array()}};
  if (const Value request_id = field("request_id")) {
    // A backend that can still commit the request holds the lock. A standby does not see that lock, and refuses this
    // transaction.
    HELIUM_TRY(begin_writing(*session));
    HELIUM_TRY(lock_merges(*session, std::chrono::steady_clock::now() + parse_lock_timeout(job)));
    HELIUM_ASSIGN(const std::vector<Row> own, select_merges(*session, "request_id = $1", {request_id}, 1));
    result["committed"] = !own.empty();
    if (!own.empty()) {
      result["record"] = merge_json(own[0]);
      result["xid"] = own[0].number(6);
    }
  }
  HELIUM_ASSIGN(const std::vector<Row> rows,
                select_merges(*session, "kind = 'merge' AND ($1::text IS NULL OR source_branch_id = $1)",
                              {field("source_branch_id")}, kMaxListEntries));
  for (const Row& row : rows) result["merges"].push_back(merge_json(row));
  return result;
}

}  // namespace helium::diff::merge
