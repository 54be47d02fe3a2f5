#include "control/features/sources/reconciler.h"

#include <prometheus/gauge.h>
#include "common/base/log.h"
#include "common/state/error_codes.h"
#include "control/clients/branch_point.h"
#include "control/clients/now.h"
#include "control/core/branch_rules.h"
#include "control/core/endpoints/fence.h"
#include "control/core/operations/operation_store.h"
#include "control/core/public_error.h"
#include "control/features/sources/follower.h"
#include "control/features/sources/copy.h"
#include "control/features/sources/logical_cutover.h"
#include "common/state/source_endpoints.h"

namespace helium::sources {
namespace {

bool has_open_operation(const state::Cluster& cluster, const Source& source) {
  const Result<control::Operation> operation = control::load_operation(cluster, source.operation_id);
  return operation ? operation->is_open() : operation.error().code != ErrorCode::kNotFound;
}

struct SourceStep {
  control::Engine& engine;
  state::Cluster& cluster;
  Source& source;  // Its tenant becomes invalid when the record is removed.
  const state::UnixMillis now = state::unix_millis();

  int command_interval_ms = 0;

  // The pause begins at the end of a command, and is longer after one that has hung.
  ~SourceStep() {
    const state::UnixMillis end = state::unix_millis();
    if (command_interval_ms != 0 && source.tenant.is_valid())
      observe_source(source.tenant,
                     [&](Observation& seen) { seen.next_command_at = end + command_interval_ms + 3 * (end - now); });
  }

  Status run(bool is_busy) {
    const state::TimelineConfig* const timeline = followed_timeline(cluster.config, source);
    switch (choose_action(source, timeline != nullptr, is_busy, now)) {
      case SourceAction::kWait: return {};
      case SourceAction::kRemove: return remove();
      case SourceAction::kWatchOldServer: return watch_old_server();
      case SourceAction::kForget:
        HELIUM_TRY(remove_source_endpoints(cluster, source.tenant));
        return forget_source(cluster, std::exchange(source.tenant, {}));
      case SourceAction::kStop: return stop();
      case SourceAction::kCopy: return copy_again();
      case SourceAction::kFollow: break;
    }
    const TimelineId id = timeline->id;
    HELIUM_ASSIGN(const wire::SourceReport report, exchange_with_follower(cluster, source, id));
    if (source.order.sync_request != 0 && report.completed_sync == source.order.sync_request)
      HELIUM_TRY(store([&] { source.order.sync_request = 0; }));
    if (report.state == wire::FollowerState::kForked) return fork(report);
    if (report.state == wire::FollowerState::kNeedsCopy) return require_copy(report.error);
    // The copy had ended when this follower gave up on it, so another one can go on.
    if (report.state == wire::FollowerState::kCopyFailed) return remove_source_endpoints(cluster, source.tenant);
    return report.state == wire::FollowerState::kFollowing && now - source.checked_at > kDayMs && may_run_command(3600)
               ? check_again(id)
               : Status();
  }

  bool may_run_command(int interval_seconds) {
    if (now < observe_source(source.tenant).next_command_at) return false;
    command_interval_ms = interval_seconds * 1000;
    return true;
  }

  Status store(const std::function<void()>& change) {
    return update_source(cluster, source, [&] { return change(), Status(); });
  }

  Status remove() {
    if (!source.is_removed) {
      HELIUM_TRY(store([&] { source.is_removed = true; }));
      observe_source(source.tenant, [](Observation& seen) { seen = {}; });
    }
    HELIUM_TRY(remove_source_endpoints(cluster, source.tenant));
    if (!may_run_command(10)) return {};
    HELIUM_ASSIGN(const Removal removal, remove_from_source(cluster, source));
    return removal.error.empty() ? forget_source(cluster, std::exchange(source.tenant, {}))
                                 : fail(kNotAllowed, removal.error);
  }

  // It also drops the slot, which would hold WAL if the old server ran again.
  Status watch_old_server() {
    if (!may_run_command(now - source.cut_over_at < 3600'000 ? 5 : 60)) return {};
    const Result<Removal> removal = remove_from_source(cluster, source);
    const std::string error = removal ? removal->check_error : control::public_text(removal.error());
    observe_source(source.tenant, [&](Observation& seen) { seen.old_server_error = error; });
    if (!removal) return fail(removal.error());
    return removal->accepts_writes && !source.has_run_after_cutover
               ? store([&] { source.has_run_after_cutover = true; })
               : Status();
  }

  Status check_again(TimelineId timeline) {
    HELIUM_ASSIGN(const wire::SourceOrder order, full_order(cluster, source));
    HELIUM_ASSIGN(const wire::SourceCheck check, check_source(cluster, order));
    if (check.system_id != source.check.system_id) return {};
    return update_source(cluster, source, [&] {
      source.check = check;
      source.checked_at = now;
      return stage_catalog_of_source(cluster, source, timeline);
    });
  }

  Status require_copy(const std::string& reason) {
    HELIUM_TRY(store([&] {
      source.order.needs_copy = true;
      source.stop_reason = reason;
    }));
    return remove_source_endpoints(cluster, source.tenant);
  }

  Status stop() {
    HELIUM_TRY(source.order.needs_copy ? remove_source_endpoints(cluster, source.tenant)
                                       : pause_source_endpoints(cluster, source.tenant));
    if (!source.is_paused && may_run_command(300))
      (void)remove_from_source(cluster, source);  // The slot has no use until the next copy.
    return {};
  }

  Status copy_again() {
    return replace_timeline([&](control::Operation& operation) {
      source.next_copy_at = now + kDayMs;
      return plan_source_copy(cluster, operation, source);
    });
  }

  // Continues from the last position that the source still has in its history.
  Status fork(const wire::SourceReport& report) {
    const state::TimelineConfig* const timeline = followed_timeline(cluster.config, source);
    if (timeline == nullptr) return {};
    const auto last = control::load_operation(cluster, source.operation_id);
    if (report.fork_lsn < timeline->start_lsn || (last && last->has_failed)) return require_copy(report.error);
    HELIUM_ASSIGN(
        const clients::BranchPoint point,
        clients::choose_branch_point(cluster.config, source.tenant, *timeline, {to_string(report.fork_lsn), ""}));
    return replace_timeline([&](control::Operation& operation) -> Status {
      state::TenantConfig& tenant = *cluster.config.find_tenant(source.tenant);
      HELIUM_TRY(control::plan_branch(tenant, operation,
                                      {random_id<TimelineId>(), point.ancestor_id, {.ancestor_lsn = point.lsn}}));
      state::TimelineConfig& added = tenant.timelines.back();
      added.branch.has_source = added.branch.is_protected = true;
      return stage_catalog_of_source(cluster, source, added.id);
    });
  }

  // Moves the branch to the timeline that `plan` appends. Its present timeline becomes a backup branch.
  Status replace_timeline(const std::function<Status(control::Operation&)>& plan) {
    HELIUM_TRY(
        engine.submit(cluster, {.tenant = source.tenant}, [&](control::Operation& operation, state::Instant) -> Status {
          const state::TimelineConfig* const found = followed_timeline(cluster.config, source);
          if (found == nullptr) return fail(kObjectNotFound, "branch not found");
          const state::TimelineConfig old = *found;
          // A swap would take the follower along.
          operation.steps.push_back({.kind = control::StepKind::kRemoveEndpoint, .endpoint = follower_name(old.id)});
          if (source.is_logical())
            operation.steps.push_back(
                {.kind = control::StepKind::kRemoveEndpoint, .endpoint = state::target_primary_name(old.id)});
          HELIUM_TRY(plan(operation));
          state::TenantConfig& tenant = *cluster.config.find_tenant(source.tenant);
          HELIUM_TRY(control::check_not_moving(tenant));
          state::TimelineConfig& added = tenant.timelines.back();
          int number = 1;
          while (tenant.find_branch(fmt::format("{}_old_{}", old.branch_name, number)) != nullptr) ++number;
          (void)control::rename_branch(tenant, added, fmt::format("{}_old_{}", old.branch_name, number));
          operation.shares.insert(old.branch.id);  // It can be branched during a long copy.
          operation.steps.push_back({control::StepKind::kSwap, old.id, added.id});
          source.operation_id = operation.id;
          stage_source(cluster, source);
          return {};
        }));
    return {};
  }
};

}  // namespace

SourceStatus current_status(const state::Cluster& cluster, const Source& source) {
  return describe_source(source, observe_source(source.tenant), has_open_operation(cluster, source),
                         state::unix_millis());
}

void reconcile_source(control::Engine& engine, state::Cluster& cluster, const TenantId& tenant) {
  Source source = load_source(cluster, tenant).value_or(Source());
  // An operation that ends between these reads must count as open, because it changes the record and the branch.
  const bool is_busy = has_open_operation(cluster, source);
  source = load_source(cluster, tenant).value_or(Source());
  if (!source.tenant.is_valid() || !cluster.refresh()) return;
  if (const Status done = SourceStep{engine, cluster, source}.run(is_busy); !done) {
    const std::string error = control::public_text(done.error());
    if (observe_source(tenant).report.error != error)
      log::info("a source has an error", {{"tenant", tenant}, {"why", done.error()}});
    observe_source(tenant, [&](Observation& seen) {
      seen.report.state = wire::FollowerState::kConnecting;
      seen.report.error = error;
      seen.report.is_shut_down = false;
    });
  }
  if (source.tenant.is_valid()) (void)store_alerts(cluster, tenant, current_status(cluster, source).alerts);
}

void add_source_reconciler(control::Engine& engine, prometheus::Registry& metrics) {
  static constexpr control::TaskKind kSourceSteps{"sources"}, kEndedSourceSteps{"ended sources", 8};
  auto& lags = prometheus::BuildGauge()
                   .Name("helium_control_source_lag_seconds")
                   .Help("Time since a followed branch last had all commits of its source")
                   .Register(metrics);
  auto& slots = prometheus::BuildGauge()
                    .Name("helium_control_source_retained_bytes")
                    .Help("WAL that Helium's replication slot holds on a source")
                    .Register(metrics);
  engine.add_reconciler(
      "sources", std::chrono::milliseconds(500),
      [&, exported = std::set<prometheus::Labels>()](state::Cluster& cluster) mutable -> Status {
        HELIUM_ASSIGN(const std::vector<Source> all, list_sources(cluster));
        std::set<prometheus::Labels> outdated = std::exchange(exported, {});
        for (const Source& each : all) {
          engine.start_task(
              each.is_removed || each.cut_over_at != 0 || each.order.needs_copy ? kEndedSourceSteps : kSourceSteps,
              to_string(each.tenant), [&engine, tenant = each.tenant](state::Cluster& own) {
                if (const control::NamedLock lock(source_lock_name(tenant), Timeout(0)); lock)
                  reconcile_source(engine, own, tenant);
              });
          if (each.is_removed || each.cut_over_at != 0) continue;
          const Observation seen = observe_source(each.tenant);
          const prometheus::Labels& labels =
              *exported.insert(prometheus::Labels{{"project", to_string(each.tenant)}}).first;
          outdated.erase(labels);
          lags.Add(labels).Set(
              static_cast<double>(state::unix_millis() -
                                  (seen.report.complete_until != 0 ? seen.report.complete_until : seen.since)) /
              1000);
          slots.Add(labels).Set(static_cast<double>(seen.report.retained_bytes));
        }
        for (const prometheus::Labels& labels : outdated)
          for (auto* family : {&lags, &slots}) family->Remove(&family->Add(labels));
        return {};
      });
}

Result<Lsn> stop_at_shutdown(state::Cluster& cluster, Source& source, bool is_forced) {
  if (has_open_operation(cluster, source))
    return fail(kNotAllowed, "the branch is getting a new copy", "Try again when that has finished.");
  HELIUM_TRY(cluster.refresh());
  const state::TimelineConfig* const found = followed_timeline(cluster.config, source);
  if (found == nullptr) return fail(kObjectNotFound, "branch not found");
  const state::TimelineConfig timeline = *found;
  const Error unproved{.code = kNotAllowed,
                       .message = "Helium has not seen the source shut down cleanly, so it may lack the last commits",
                       .hint = "Stop the source while Helium follows it. If the source is lost, force the cutover."};
  wire::SourceReport report;
  if (source.is_logical()) {
    HELIUM_TRY(finish_logical_source(cluster, source, timeline.id, is_forced));
  } else if (!is_forced) {
    if (source.is_paused || source.order.needs_copy) return fail(unproved);
    HELIUM_ASSIGN(report, exchange_with_follower(cluster, source, timeline.id));
    if (!source.lasting_problems.empty()) return fail(kNotAllowed, source.lasting_problems[0].message);
    if (source.accepts("collation_version") &&
        std::ranges::count(source.check.problems, "cutover_prepared", &wire::SourceProblem::id) > 0)
      return fail(kNotAllowed, "prepared transactions would keep the cutover from rebuilding the indexes",
                  "Finish them on the source, and rehearse again.");
    if (!report.is_shut_down) return fail(unproved);
  }
  HELIUM_TRY(remove_source_endpoints(cluster, source.tenant));
  HELIUM_TRY(control::fence_timeline(cluster, {source.tenant, timeline.id}));
  HELIUM_ASSIGN(const Lsn end, clients::resolve_now(cluster.config, source.tenant, timeline));
  if (!is_forced && !source.is_logical() && end != report.commit_lsn) return fail(unproved);
  return end;
}

}  // namespace helium::sources
