#include "control/features/sources/logical_cutover.h"

#include <thread>
#include "control/features/sources/follower.h"

namespace helium::sources {
namespace {

// The request is not stored, because its result is valid only now.
Result<wire::SourceReport> run_final_sync(state::Cluster& cluster, Source source, TimelineId timeline) {
  const state::UnixMillis started_at = state::unix_millis();
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(50))) {
    source.order.sync_request = started_at;
    source.order.is_final_sync = true;
    HELIUM_ASSIGN(const wire::SourceReport report, exchange_with_follower(cluster, source, timeline));
    if (report.completed_sync == static_cast<uint64_t>(started_at)) return report;
    if (state::unix_millis() - started_at > (report.error.empty() ? 600'000 : 10'000))
      return fail(kNotAllowed,
                  "could not get the last changes of the source: " +
                      (report.error.empty() ? "it takes too long" : report.error),
                  "Try again when the branch has caught up. If the source is lost, force the cutover.");
  }
}

// `notes` has the latest list of the contents that the logical mode never copies.
Status refuse_losses(const Source& source, const wire::SourceReport& report,
                     const std::vector<wire::SourceProblem>& notes) {
  std::string losses;
  for (const wire::SourceProblem& each : report.problems)
    for (const char* id :
         {"unreadable_tables", "unreadable_views", "omitted_objects", "different_objects", "generated_columns"})
      if (each.id == id) losses += each.message + " ";
  for (const wire::SourceProblem& each : notes)
    for (const char* id : {"large_objects", "extension_tables", "unlogged_rows", "partition_objects"})
      if (each.id == id) losses += each.message + " ";
  if (losses.empty() || source.accepts("incomplete_cutover")) return {};
  return fail(kNotAllowed, "the branch lacks some contents of the source",
              losses + "To cut over without them, accept the risk incomplete_cutover with 'helium source resume'.");
}

}  // namespace

Status finish_logical_source(state::Cluster& cluster, Source& source, TimelineId timeline, bool is_forced) {
  source.order.written_rows = UINT64_MAX;
  if (is_forced) return {};
  if (source.is_paused || source.order.needs_copy)
    return fail(kNotAllowed, "Helium is not following the source",
                "Resume it. If the source is lost, force the cutover.");
  HELIUM_ASSIGN(const wire::SourceReport report, run_final_sync(cluster, source, timeline));
  std::string advice;
  for (const wire::SourceProblem& each : report.cutover_problems)
    if (each.level == wire::ProblemLevel::kBlocker)
      advice += (advice.empty() ? "" : " ") + each.message + " " + each.fix;
  if (!advice.empty()) return fail(kNotAllowed, "the source can still change", advice);
  HELIUM_TRY(refuse_losses(source, report, report.cutover_problems));
  source.order.written_rows = report.written_rows;
  return {};
}

Status check_is_complete(const Source& source, const wire::SourceReport& report) {
  return refuse_losses(source, report, source.check.problems);
}

}  // namespace helium::sources
