#include "follower/physical/preflight.h"

#include <sys/utsname.h>
#include <thread>
#include <fmt/format.h>
#include "follower/base/inspection.h"

namespace helium::follower {
namespace {

// Returns the id, whether it is a blocker, the message and the fix. {0} is the processor, and {1} is true for a new
// source.
constexpr const char* kPhysicalProblems = R"sql(
SELECT id, blocks, message, fix FROM (VALUES
('wal_format', true, 'The physical mode needs a source with Linux on {0}, pages of 8 kB and WAL segments of 16 MB. Use the logical mode.', '',
  version() !~ ' on {0}[^ ]*linux.*64-bit' OR current_setting('block_size') <> '8192' OR current_setting('wal_block_size') <> '8192'
  OR current_setting('wal_segment_size') <> '16MB' OR current_setting('segment_size') <> '1GB'),
('replication_right', true, 'The role lacks the right to replicate.', format('ALTER ROLE %I REPLICATION;', current_user),
  (SELECT NOT rolreplication AND NOT rolsuper FROM pg_roles WHERE rolname = current_user)),
('wal_level', true, 'wal_level is minimal. The change needs a restart.', 'ALTER SYSTEM SET wal_level = replica;',
  current_setting('wal_level') = 'minimal'),
('wal_senders', true, 'The first copy needs two free WAL senders. The change needs a restart.',
  format('ALTER SYSTEM SET max_wal_senders = %s;', current_setting('max_wal_senders')::int + 4),
  {1} AND (SELECT count(*) + 2 FROM pg_stat_replication) > current_setting('max_wal_senders')::int),
('slots', true, 'No replication slot is free. The change needs a restart.',
  format('ALTER SYSTEM SET max_replication_slots = %s;', current_setting('max_replication_slots')::int + 2),
  {1} AND (SELECT count(*) FROM pg_replication_slots) >= current_setting('max_replication_slots')::int),
('full_page_writes', true, 'A copy from a standby needs full_page_writes on its primary. Run this there.',
  'ALTER SYSTEM SET full_page_writes = on; SELECT pg_reload_conf(); CHECKPOINT;',
  {1} AND pg_is_in_recovery() AND NOT (pg_control_checkpoint()).full_page_writes),
('wal_compression', false, 'Compressed page images would make the history in Helium smaller.',
  'ALTER SYSTEM SET wal_compression = on; SELECT pg_reload_conf();', current_setting('wal_compression') = 'off'),
('cutover_standby', false, 'A standby cannot show that its primary has stopped. Follow the primary before a cutover, with "helium source resume --url".', '',
  pg_is_in_recovery()),
('cutover_superusers', false, (SELECT 'After a cutover, these roles are no longer superusers: ' || string_agg(rolname, ', ') || '.'
  FROM pg_roles WHERE rolsuper AND rolcanlogin), '', true),
('cutover_prepared', false, 'Finish the prepared transactions before a cutover. Their locks can delay or prevent the first start.',
  'SELECT gid, database FROM pg_prepared_xacts;', EXISTS (SELECT FROM pg_prepared_xacts)),
('cutover_subscriptions', false, 'If a failover has ever moved the branch back, a cutover disables the subscriptions and forgets their progress.', '',
  EXISTS (SELECT subname FROM pg_subscription)),
('cutover_slots', false, (SELECT 'These logical slots do not exist after a cutover: ' || string_agg(slot_name, ', ') || '.'
  FROM pg_replication_slots WHERE slot_type = 'logical'), '', true)
) problem (id, blocks, message, fix, applies) WHERE applies AND message IS NOT NULL)sql";

}  // namespace

Result<bool> check_physical(SourceConnection& server, const wire::SourceOrder& order, wire::SourceCheck& check) {
  using enum wire::ProblemLevel;
  constexpr size_t kDatabasesExamined = 100;
  utsname machine{};
  ::uname(&machine);
  HELIUM_ASSIGN(const Rows found, server.query(fmt::format(kPhysicalProblems, machine.machine, order.slot.empty()), 4));
  bool is_possible = true;
  for (const auto& row : found) {
    check.problems.push_back({row[0], row[1] == "t" ? kBlocker : kNote, row[2], row[3]});
    is_possible &= row[0] != "wal_format" && row[0] != "replication_right";
  }
  if (is_possible) {
    Result<SourceConnection> stream = SourceConnection::open(order.options, {{"replication", "true"}});
    const auto identity = stream ? stream->query_row("IDENTIFY_SYSTEM", 1) : fail(stream.error());
    is_possible = identity.has_value();
    if (identity)
      check.system_id = identity->front();
    else
      check.problems.push_back(
          {"replication_connection", kBlocker,
           fmt::format(
               "The source refuses a replication connection: {}. Its pg_hba.conf needs a line like 'hostssl replication {} ADDRESS scram-sha-256'.",
               identity.error().message, PQuser(server.get())),
           "SELECT pg_reload_conf();"});
  }
  // The list of MD5 passwords needs a right that the role may lack.
  const auto md5 =
      server.query_row("SELECT left(string_agg(rolname, ', '), 1000) FROM pg_authid WHERE rolpassword LIKE 'md5%'", 1);
  if (!md5)
    check.problems.push_back(
        {"cutover_md5", kNote,
         "If any role has an MD5 password, it needs a new one after a cutover. A superuser can list them.",
         "SELECT rolname FROM pg_authid WHERE rolpassword LIKE 'md5%';"});
  else if (!md5->front().empty())
    check.problems.push_back(
        {"cutover_md5", kNote,
         fmt::format("After a cutover, these roles need new passwords, because theirs use MD5: {}.", md5->front())});
  std::string unexamined;
  for (size_t count = 0; const wire::SourceDatabase& each : check.catalog.databases) {
    auto database = ++count <= kDatabasesExamined ? SourceConnection::open(order.options, {{"dbname", each.name}})
                                                  : fail(ErrorCode::kInvalid, "");
    if (database)
      HELIUM_TRY(inspect_database(*database, check));
    else if (unexamined.size() < 1000)
      unexamined += (unexamined.empty() ? "" : ", ") + each.name;
  }
  if (!unexamined.empty())
    check.problems.push_back(
        {"unexamined_databases", kRisk,
         fmt::format(
             "Helium could not compare the collations and extensions of these databases with its own: {}. Let the role connect to them.",
             unexamined),
         "GRANT CONNECT ON DATABASE name TO role;"});
  return is_possible;
}

Status drop_physical_slot(SourceConnection& server, const std::string& slot) {
  for (int attempt = 0;; ++attempt) {
    const auto dropped = server.query(fmt::format(
        "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '{}'", slot));
    if (dropped) return {};
    if (server.sqlstate() != "55006" || attempt == 50) return fail(dropped.error());
    std::this_thread::sleep_for(std::chrono::milliseconds(100));  // The last stream is still ending.
  }
}

}  // namespace helium::follower
