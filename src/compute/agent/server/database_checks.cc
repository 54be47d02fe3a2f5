#include "compute/agent/server/database_checks.h"

#include <fmt/format.h>

namespace helium::agent {
namespace {

constexpr std::chrono::seconds kDatabaseCheckTick{5};
constexpr uint64_t kTicksPerAgeCheck = 12;
// PostgreSQL restarts a failed worker every five seconds by default.
constexpr uint64_t kTicksToSettle = 3;

// PostgreSQL refuses writes at an age of about two billion.
constexpr const char* kAgesQuery = R"(
  SELECT (SELECT max(a) FROM pg_database, greatest(age(datfrozenxid), mxid_age(datminmxid)) a WHERE a > 1e9),
         (SELECT max(b) FROM pg_get_replication_slots(), pg_wal_lsn_diff(pg_current_wal_lsn(), restart_lsn) b
          WHERE b > 2^30))";

// Returns whether each subscription has a connected worker, and its number of errors.
constexpr const char* kSubscriptionsQuery = R"(
  SELECT oid, EXISTS (SELECT FROM pg_stat_get_subscription(oid) WHERE received_lsn IS NOT NULL), errors
  FROM pg_subscription, LATERAL (
    SELECT sum(value::int8) AS errors FROM pg_stat_get_subscription_stats(oid) s, json_each_text(to_json(s))
    WHERE key LIKE '%error_count') e
  WHERE subenabled OR (subdisableonerr AND errors > 0 AND subslotname IS NOT NULL))";
constexpr const char* kSubscriptionsQuery14 = R"(
  SELECT oid, EXISTS (SELECT FROM pg_stat_get_subscription(oid) WHERE received_lsn IS NOT NULL), 0
  FROM pg_subscription WHERE subenabled)";

}  // namespace

DatabaseChecks::DatabaseChecks(const Compute& compute, AgentSession& session) : compute_(compute) {
  if (compute.spec().mode == EndpointMode::kPrimary)
    task_ = {kDatabaseCheckTick, PeriodicTask::FirstRun::kAfterInterval, [this, &session] { check(session); }};
}

wire::EndpointHealth DatabaseChecks::health() const {
  wire::EndpointHealth health = compute_.state().waits;
  health.failing_subscriptions = failing_subscriptions_;
  health.transaction_id_age = transaction_id_age_;
  health.slot_wal_bytes = slot_wal_bytes_;
  return health;
}

void DatabaseChecks::check(AgentSession& session) {
  const Compute::State state = compute_.state();
  if (state.status != ComputeStatus::kRunning) return;
  const auto query = [&](const char* sql) {
    return session.run([&](PgConnection& connection) { return connection.query(sql); });
  };
  if (++ticks_ % kTicksPerAgeCheck == 0) {
    if (const auto rows = query(kAgesQuery); rows && rows->size() == 1 && rows->front().size() == 2) {
      transaction_id_age_ = static_cast<uint32_t>(std::strtoul(rows->front()[0].c_str(), nullptr, 10));
      slot_wal_bytes_ = std::strtoull(rows->front()[1].c_str(), nullptr, 10);
    }
  }
  if (!state.may_have_subscriptions) return;
  const auto rows = query(compute_.spec().pg_version >= 15 ? kSubscriptionsQuery : kSubscriptionsQuery14);
  if (!rows) return;
  const auto before = std::exchange(subscriptions_, {});
  uint32_t failing = 0;
  for (const std::vector<std::string>& row : *rows) {
    Subscription& each = subscriptions_[row[0]] = before.contains(row[0]) ? before.at(row[0]) : Subscription{row[2]};
    each.stopped_checks = row[1] == "t" ? 0 : each.stopped_checks + 1;
    if (std::exchange(each.errors, row[2]) != row[2] && row[2] != "0") each.failing_until = ticks_ + kTicksToSettle;
    failing += each.stopped_checks >= kTicksToSettle || ticks_ < each.failing_until;
  }
  failing_subscriptions_ = failing;
}

}  // namespace helium::agent
