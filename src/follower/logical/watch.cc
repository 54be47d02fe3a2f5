#include "follower/logical/watch.h"

#include <thread>
#include <fmt/format.h>
#include "follower/base/inspection.h"
#include "follower/logical/preflight.h"
#include "follower/logical/publication.h"

namespace helium::follower::logical {
namespace {

constexpr std::chrono::milliseconds kWatchInterval{500}, kHealthInterval{3000};
constexpr const char* kBlockedUpdates = "blocked_updates";

// All queries of a table would wait behind an ALTER TABLE that waits for the copy. CREATE INDEX CONCURRENTLY waits
// for the snapshot. It blocks no queries, so a short copy may finish first.
constexpr const char* kEndReader = R"(
  SELECT pg_terminate_backend($1) WHERE $2 OR EXISTS (
    SELECT FROM pg_locks WHERE NOT granted AND waitstart < now() - CASE locktype WHEN 'virtualxid' THEN interval '30 s' ELSE '500 ms' END
      AND $1 = ANY (pg_blocking_pids(pid))))";

Status watch_until_error(Context& context, Clock::time_point& checked_at) {
  const wire::SourceOrder order = *context.exchange.order();
  HELIUM_ASSIGN(const SessionPointer source, open_source(order.options));
  while (context.exchange.order()->options == order.options) {
    context.exchange.note_progress();
    // Only a new connection notices a smart shutdown.
    const bool is_due = Clock::now() > checked_at + kHealthInterval;
    if (is_due) checked_at = Clock::now();
    const Status healthy = is_due ? check_health(context.exchange, order, false) : Status();
    const bool is_harmful =
        !healthy && (healthy.error().code == ErrorCode::kInvalid || healthy.error().message.contains("shutting down"));
    if (is_harmful) context.must_disconnect = true;
    if (const int64_t pid = context.reader_pid)
      HELIUM_TRY(source->query(kEndReader, {std::to_string(pid), is_harmful ? "t" : "f"}));
    if (is_harmful) return healthy;
    HELIUM_ASSIGN(const Row end, source->query_one("SELECT pg_current_wal_flush_lsn()"));
    context.exchange.update(
        [&](wire::SourceReport& report) { report.source_lsn = parse_lsn(end.text(0)).value_or(Lsn()); });
    if (!context.must_disconnect) context.stream.send_status();
    HELIUM_ASSIGN(const std::vector<std::string> blocked, unpublish_tables_without_identity(*source, order.slot));
    context.exchange.update([&](wire::SourceReport& report) {
      std::erase_if(report.problems, [](const wire::SourceProblem& each) { return each.id == kBlockedUpdates; });
      if (!blocked.empty())
        report.problems.push_back(
            {kBlockedUpdates, wire::ProblemLevel::kWarning,
             "UPDATE and DELETE fail on these tables of the source, which have lost their key and could not be unpublished: " +
                 list_names(blocked) + "."});
    });
    std::this_thread::sleep_for(kWatchInterval);
  }
  return {};
}

}  // namespace

Status check_health(Exchange& exchange, const wire::SourceOrder& order, bool needs_new_slot) {
  HELIUM_ASSIGN(SourceConnection server, SourceConnection::open(order.options));
  HELIUM_ASSIGN(const SourceHealth health, read_health(server, order.slot));
  exchange.update([&](wire::SourceReport& report) {
    std::erase_if(report.problems, [](const wire::SourceProblem& each) {
      return is_health_problem(each) && each.id != kBlockedUpdates;
    });
    for (const wire::SourceProblem& each : health.problems)
      if (is_health_problem(each)) report.problems.push_back(each);
    report.retained_bytes = health.retained_bytes;
  });
  for (const wire::SourceProblem& each : health.problems)
    if ((each.id == "synchronous_standby" ||
         (each.id == "unlimited_slot" && needs_new_slot && !accepts(order.options, each.id))))
      return fail(ErrorCode::kInvalid, "following could harm the source: " + each.message);
  return {};
}

bool is_health_problem(const wire::SourceProblem& problem) {
  return problem.id == "synchronous_standby" || problem.id == "unlimited_slot" || problem.id == "retained_wal" ||
         problem.id == kBlockedUpdates;
}

void watch_source(Context& context) {
  for (Clock::time_point checked_at = Clock::now();; std::this_thread::sleep_for(kWatchInterval)) {
    context.exchange.note_progress();
    (void)watch_until_error(context, checked_at);  // The other thread reports a source that cannot be reached.
  }
}

}  // namespace helium::follower::logical
