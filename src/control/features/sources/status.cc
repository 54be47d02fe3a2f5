#include "control/features/sources/status.h"

#include <fmt/format.h>

namespace helium::sources {

SourceStatus describe_source(const Source& source, const Observation& seen, bool has_open_operation,
                             state::UnixMillis now) {
  constexpr state::UnixMillis kStopLimitMs = 15'000, kLagLimitMs = 60'000;
  const wire::SourceReport& report = seen.report;
  SourceStatus status{.error = report.error};
  const auto alert = [&](const char* kind, const std::string& text) {
    status.alerts.push_back({kind, fmt::format("source {}: {}", source.check.address, text)});
  };
  if (source.cut_over_at != 0) {
    status = {"cut_over"};
    if (source.has_run_after_cutover)
      alert(
          "source_after_cutover",
          status.error =
              "the old server has been open for writes after the cutover, and Helium has none that were made there. Stop it, and run 'helium source remove'.");
    else if (!seen.old_server_error.empty())
      alert(
          "source_notice",
          status.error = fmt::format(
              "could not check the old server ({}), so writes there may go unnoticed. If it is gone or no client can use it, run 'helium source remove'.",
              seen.old_server_error));
    return status;
  }
  if (source.is_removed) {
    status.state = "removing";
    if (!report.error.empty())
      alert(
          "source_slot_left",
          fmt::format(
              "could not drop the replication slot ({}). Run this there: {} If the server is gone, run 'helium source remove --force --project {}'.",
              report.error, removal_sql(source), to_string(source.tenant)));
    return status;
  }
  if (report.complete_until != 0)
    status.lag_seconds = static_cast<double>(std::max<int64_t>(now - report.complete_until, 0)) / 1000;
  if (source.is_paused) {
    status.state = "paused";
    status.error.clear();
    alert("source_notice",
          "it is paused, and its slot holds WAL. Run 'helium source resume' or 'helium source remove'.");
  } else if (has_open_operation) {  // Until its last step, the branch still has the old data.
    status.state = "copying";
  } else if (source.order.needs_copy) {
    status.state = "needs_copy";
    status.error = source.stop_reason;
    alert("source_stopped",
          fmt::format(
              "it needs a new copy ({}). That starts by itself once a day, or with 'helium source resume --copy'.",
              source.stop_reason));
  } else {
    status.state = report.state == wire::FollowerState::kFollowing || report.state == wire::FollowerState::kCopying
                       ? "following"
                       : "connecting";
    if (const int64_t lag = now - (report.complete_until != 0 ? report.complete_until : seen.since);
        now - seen.following_at > kStopLimitMs)
      alert("source_stopped", report.error.empty() ? "the follower does not receive changes" : report.error);
    else if (lag > kLagLimitMs)
      alert("source_lags", fmt::format("the branch was last current {} seconds ago", lag / 1000));
  }
  // The follower has newer values for these.
  const std::set<std::string> monitored{"synchronous_standby", "unlimited_slot", "standby_disconnected", "stale_tables",
                                        "unreadable_tables"};
  for (const auto* list : {&source.lasting_problems, &report.problems, &source.check.problems}) {
    for (const wire::SourceProblem& each : *list) {
      if ((each.level == wire::ProblemLevel::kRisk && source.accepts(each.id)) ||
          std::ranges::count(status.problems, each) > 0 ||
          (list == &source.check.problems && monitored.contains(each.id)))
        continue;
      status.problems.push_back(each);
      if (each.level != wire::ProblemLevel::kNote && status.alerts.size() < 10)
        alert("source_notice", each.message + (each.fix.empty() ? "" : " " + each.fix));
    }
  }
  return status;
}

}  // namespace helium::sources
