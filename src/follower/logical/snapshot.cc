#include "follower/logical/snapshot.h"

#include <thread>
#include <fmt/format.h>
#include "diff/schema/read_catalog.h"
#include "follower/logical/publication.h"
#include "follower/logical/preflight.h"

namespace helium::follower::logical {
namespace {

// The rollback releases the locks. The session may be idle for long only while it has none.
constexpr const char* kBeginLocking = "SAVEPOINT locks; SET LOCAL idle_in_transaction_session_timeout = '60s';";
constexpr const char* kEndLocking = "ROLLBACK TO locks; RELEASE locks";

}  // namespace

Result<Catalog> Snapshot::open(SlotLifetime lifetime, TargetState& state) {
  const wire::SourceOrder& order = context_.order;
  const std::string slot = order.slot + (lifetime == SlotLifetime::kTemporary ? "_snapshot" : "");
  HELIUM_TRY(check_schema_names(*context_.source));  // A retry then creates no slot.
  HELIUM_TRY(drop_slot(*context_.source, slot));
  HELIUM_ASSIGN(reader_, open_source(order.options));
  HELIUM_TRY(
      reader_->execute("SET idle_in_transaction_session_timeout = '6h'; SET max_parallel_workers_per_gather = 0"));
  HELIUM_ASSIGN(state.position, begin_snapshot(order.options, slot, lifetime, *reader_));
  HELIUM_ASSIGN(const Row row,
                reader_->query_one(
                    "SELECT pg_backend_pid(), pg_postmaster_start_time(), (extract(epoch FROM now()) * 1e6)::bigint, " +
                    schema_version_sql()));
  context_.reader_pid = row.number(0);
  state.server_start = row.text(1);
  time_ = row.number(2);
  state.schema_version = row.text(3);
  HELIUM_TRY(reader_->execute(kBeginLocking));
  HELIUM_TRY(check_schema_names(*reader_));
  const Result<std::string> tables = describe_tables(*reader_, order.slot);
  Result<Catalog> catalog = tables ? diff::schema::read_catalog(*reader_) : fail(tables.error());
  HELIUM_TRY(reader_->execute(kEndLocking));
  // Functions such as pg_get_viewdef() read the current catalog, and not the snapshot.
  HELIUM_ASSIGN(const Row current, context_.source->query_one("SELECT " + schema_version_sql()));
  if (current.text(0) != state.schema_version)
    return fail(ErrorCode::kTimeout, "the source's schema changed while it was being read");
  if (!catalog) return fail(ErrorCode::kUnavailable, "read the source's schema: " + catalog.error().message);
  state.tables = *tables;
  return catalog;
}

Status Snapshot::check_is_unchanged(const Table& table) {
  HELIUM_ASSIGN(const std::string description, describe_tables(*context_.source, context_.order.slot, table.oid));
  const Table current = parse_tables(description)[table.oid];
  if (current.name == table.name && current.file == table.file && current.version == table.version) return {};
  context_.copied_first.insert(table.oid);
  return fail(ErrorCode::kTimeout, "table " + table.name + " was altered or truncated during the copy");
}

Status Snapshot::read_table(const Table& table, const std::function<Status()>& read) {
  HELIUM_TRY(reader_->execute(kBeginLocking));
  const Result<uint64_t> locked = reader_->execute("LOCK ONLY " + table.name + " IN ACCESS SHARE MODE");
  HELIUM_TRY(check_is_unchanged(table));
  const Status done = locked ? read() : Status(fail(locked.error()));
  if (!done && !reader_->last_error().sqlstate.empty()) context_.copied_first.insert(table.oid);
  HELIUM_TRY(check_is_unchanged(table));  // The lock covers neither the schema's name nor the types of the columns.
  if (!done && !was_rejected(*context_.target))
    return fail(ErrorCode::kUnavailable, "copy table " + table.name + ": " + done.error().message);
  HELIUM_TRY(reader_->execute(kEndLocking));
  return done;
}

void Snapshot::count_copied(size_t bytes) {
  if ((uncounted_bytes_ += bytes) < 64 << 10) return;
  context_.exchange.update([&](wire::SourceReport& report) {
    report.copied_bytes += uncounted_bytes_;
    report.copy_bytes = std::max(report.copy_bytes, report.copied_bytes);
  });
  if (const uint64_t rate = context_.order.options.copy_bytes_per_second)
    std::this_thread::sleep_until(counted_at_ + std::chrono::microseconds(uncounted_bytes_ * 1'000'000 / rate));
  counted_at_ = Clock::now();
  uncounted_bytes_ = 0;
}

Status Snapshot::copy(const Table& table, const TextRows& keys) {
  Session& target = *context_.target;
  std::string query = "SELECT " + table.column_list() + from_relation(table.name, table.oid);
  if (!keys.empty()) query += " AND EXISTS (SELECT FROM " + keys.sql() + " WHERE " + table.key_condition() + ")";
  return read_table(table, [&]() -> Status {
    HELIUM_TRY(target.begin_copy(table.copy_in_statement()));
    HELIUM_TRY(reader_->copy_out("COPY (" + query + ") TO STDOUT", [&](std::string_view line) {
      count_copied(line.size() + 1);
      return target.copy_line(line);
    }));
    HELIUM_TRY(target.end_copy());
    return {};
  });
}

Result<bool> Snapshot::equals_target(const Table& table) {
  std::string columns = table.column_list();
  if (!table.generated_columns.empty()) add_item(columns, table.generated_columns);
  const std::string query =
      fmt::format(R"(SELECT count(*), sum(hashtextextended(ROW({})::text COLLATE "C", 0)) )", columns);
  Row wanted;
  HELIUM_TRY(read_table(table, [&]() -> Status {
    HELIUM_ASSIGN(wanted, reader_->query_one(query + from_relation(table.name, table.oid)));
    return {};
  }));
  HELIUM_ASSIGN(const Row found, context_.target->query_one(query + " FROM ONLY " + table.name));
  return found.values == wanted.values;
}

}  // namespace helium::follower::logical
