#include "control/features/sources/copy.h"

#include <fmt/format.h>
#include <thread>
#include "common/base/log.h"
#include "common/base/quantity.h"
#include "common/state/error_codes.h"
#include "common/wire/source/import_batch.h"
#include "control/clients/placement/choice.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/core/operations/operation_store.h"
#include "control/core/public_error.h"
#include "control/features/sources/follower.h"
#include "control/clients/now.h"

namespace helium::sources {
namespace {

class SourceCopy {
 public:
  SourceCopy(state::Cluster& cluster, const control::Operation& operation)
      : cluster_(cluster),
        operation_(operation),
        id_{operation.tenant, operation.steps.at(operation.next_step).timeline} {}

  Result<Lsn> run() {
    const Status copied = wait_for_copy();
    (void)clients::call_pageserver(cluster_.config, "DELETE", import_path_, nullptr, std::chrono::seconds(5));
    // A swap would take the follower to the other timeline. After a failure here, the purge removes it.
    if (!copied)
      (void)remove_source_endpoints(cluster_, id_.tenant);
    else if (operation_.find_step(control::StepKind::kSwap))
      while (!remove_source_endpoints(cluster_, id_.tenant)) std::this_thread::sleep_for(std::chrono::seconds(1));
    if (copied) return source_.order.start_lsn;
    (void)update_source(cluster_, source_, [&] {
      source_.order.needs_copy = true;
      source_.stop_reason = control::public_text(copied.error());
      return Status();
    });
    return fail(copied.error());
  }

 private:
  using Clock = std::chrono::steady_clock;

  static Error failure(const std::string& reason) {
    return {.code = kNotAllowed, .message = "the copy of the source has failed: " + reason};
  }

  // Only errors with the code kNotAllowed are final. The others may come from a restart or a failover.
  Status wait_for_copy() {
    const Clock::time_point started_at = Clock::now();
    for (Clock::time_point polled_at = started_at;;) {
      const Result<bool> is_done = poll();
      if (is_done.value_or(false)) return {};
      if (is_done)
        polled_at = Clock::now();
      else if (is_done.error().code == kNotAllowed || Clock::now() - polled_at > std::chrono::minutes(1))
        return fail(is_done.error());
      std::this_thread::sleep_for(
          std::chrono::milliseconds(Clock::now() - started_at < std::chrono::seconds(3) ? 50 : 250));
    }
  }

  Result<bool> poll() {
    HELIUM_TRY(cluster_.refresh());
    HELIUM_ASSIGN(source_, load_source(cluster_, id_.tenant));
    if (source_.tenant.is_valid() && !source_.order.needs_copy) return true;
    if (source_.is_removed || source_.is_paused || followed_timeline(cluster_.config, source_) == nullptr ||
        cluster_.config.find_timeline(id_) == nullptr)
      return fail(failure("the source was removed or paused"));
    if (source_.order.start_lsn.is_valid()) {
      const auto import = clients::call_pageserver(cluster_.config, "GET", import_path_);
      if (!import)
        return fail(import.error().code == ErrorCode::kNotFound ? failure("the pageserver was restarted")
                                                                : import.error());
      if (const std::string error = import->value("error", ""); !error.empty()) {
        log::info("the import of a source has failed", {{"tenant", id_.tenant}, {"why", error}});
        return fail(failure(error.contains(" '/") || error.contains(" /") || error.contains("://")
                                ? "storage has an error, which is in the control plane's log"
                                : error));
      }
      if (import->value("state", "") == "done") return finish();
    }
    HELIUM_ASSIGN(const wire::SourceReport report, exchange_with_follower(cluster_, source_, id_.timeline));
    if (report.state == wire::FollowerState::kCopyFailed) return fail(failure(report.error));
    if (report.start_lsn.is_valid() && !source_.order.start_lsn.is_valid())
      HELIUM_TRY(create_in_storage(report.start_lsn));
    if (source_.is_logical() && report.state == wire::FollowerState::kFollowing) return finish();
    HELIUM_TRY(check_can_finish(report));
    store_progress(report);
    return false;
  }

  Result<bool> finish() {
    std::optional<Lsn> first_copy_lsn;
    if (const state::TimelineConfig* const timeline = cluster_.config.find_timeline(id_);
        timeline != nullptr && source_.is_logical()) {
      HELIUM_ASSIGN(first_copy_lsn, clients::resolve_now(cluster_.config, id_.tenant, *timeline));
    }
    HELIUM_TRY(update_source(cluster_, source_, [&] {
      source_.order.needs_copy = false;
      source_.stop_reason.clear();
      if (state::TimelineConfig* const timeline = cluster_.config.find_timeline(id_))
        timeline->first_copy_lsn = first_copy_lsn;
      return stage_catalog_of_source(cluster_, source_, id_.timeline);
    }));
    (void)exchange_with_follower(cluster_, source_, id_.timeline);
    return true;
  }

  Status check_can_finish(const wire::SourceReport& report) {
    if (std::exchange(copied_bytes_, report.copied_bytes) != report.copied_bytes) advanced_at_ = Clock::now();
    // After the last file, the pageserver uploads and checks the copy. That is allowed a second for each megabyte.
    if (Clock::now() - advanced_at_ > std::chrono::minutes(15) + std::chrono::seconds(report.copied_bytes >> 20))
      return fail(failure("it has stopped making progress"));
    // Nothing ingests the WAL before the last file, so the safekeepers would slow it, and the source would hold it.
    const state::IsolationConfig& isolation = cluster_.config.isolation;
    if (isolation.enabled && isolation.lag_limit_bytes != 0 && report.copied_bytes < report.copy_bytes &&
        report.commit_lsn > report.start_lsn + isolation.lag_limit_bytes)
      return fail(
          failure("the source has written more WAL meanwhile than the operator's setting sandbox-lag-limit allows"));
    return {};
  }

  Status create_in_storage(Lsn start_lsn) {
    HELIUM_TRY(update_source(cluster_, source_, [&]() -> Status {
      state::TimelineConfig* const timeline = cluster_.config.find_timeline(id_);
      if (timeline == nullptr || (timeline->start_lsn.is_valid() && timeline->start_lsn != start_lsn))
        return fail(failure("the follower was restarted"));
      timeline->start_lsn = start_lsn;
      return {};
    }));
    const state::TimelineConfig timeline = *cluster_.config.find_timeline(id_);
    const auto post = [&](const std::string& path, const nlohmann::json& body) {
      const auto sent =
          clients::call_pageserver(cluster_.config, cluster_.config.pageserver_of(id_.tenant).id, "POST", path, body);
      return sent || sent.error().code == ErrorCode::kExists ? Status() : fail(sent.error());
    };
    HELIUM_TRY(post("/v1/tenant", {{"new_tenant_id", to_string(id_.tenant)}}));
    HELIUM_TRY(clients::create_at_safekeepers(cluster_, id_));
    wire::BackupStart backup{start_lsn, std::stoull(timeline.system_id), timeline.pg_version,
                             source_.order.has_checksums};
    for (const HostPort& each : clients::wal_addresses(cluster_.config, timeline))
      backup.safekeepers.push_back(to_string(each));
    HELIUM_TRY(post(import_path_ + "?backup=true", backup));
    return update_source(cluster_, source_, [&] {
      source_.order.start_lsn = start_lsn;
      return Status();
    });
  }

  void store_progress(const wire::SourceReport& report) {
    if (Clock::now() - progress_at_ < std::chrono::seconds(2)) return;
    progress_at_ = Clock::now();
    (void)cluster_.update(id_.tenant, [&](state::ClusterConfig&) -> Status {
      HELIUM_ASSIGN(control::Operation stored, control::load_operation(cluster_, operation_.id));
      stored.progress =
          source_.is_logical()           ? fmt::format("Copied {} of rows{}", format_size(report.copied_bytes),
                                                       report.error.empty() ? "" : ", after an error: " + report.error)
          : !report.start_lsn.is_valid() ? "Waiting for the source's checkpoint"
          : report.copied_bytes >= report.copy_bytes
              ? "Checking the copy and uploading it"
              : fmt::format("Copied {} of {}", format_size(report.copied_bytes), format_size(report.copy_bytes));
      control::stage_operation(cluster_, stored);
      return {};
    });
  }

  state::Cluster& cluster_;
  const control::Operation& operation_;
  const TenantTimelineId id_;
  const std::string import_path_ = clients::timeline_path(id_) + "/import";
  Source source_{id_.tenant};
  Clock::time_point progress_at_ = Clock::now(), advanced_at_ = Clock::now();
  uint64_t copied_bytes_ = 0;
};

}  // namespace

Status plan_source_copy(state::Cluster& cluster, control::Operation& operation, Source& source) {
  const auto id = random_id<TimelineId>();
  const std::string branch_id = state::readable_id("br", to_string(id));
  cluster.config.find_tenant(source.tenant)
      ->timelines.emplace_back(state::TimelineConfig{
          .id = id,
          .branch_name = branch_id,
          .pg_version = source.check.pg_version,
          .system_id =
              std::to_string(static_cast<uint64_t>(operation.created_at / 1000) << 32 | (random_u64() & 0xFFFFFFFF)),
          .members = clients::choose_safekeepers(cluster.config, clients::load_avoided_daemons(cluster)),
          .creation = state::PendingCreation(),
          .branch = {.id = branch_id, .is_protected = true, .has_source = true}});
  if (source.branch_id.empty()) source.branch_id = branch_id;
  source.operation_id = operation.id;
  source.order = {source.order.options, source.order.slot, source.check.system_id, source.check.has_checksums,
                  /*needs_copy=*/true};
  source.lasting_problems.clear();
  operation.action = "import_data";
  operation.branch_id = source.branch_id;
  operation.holds.insert(branch_id);
  if (source.is_logical()) {
    state::TimelineConfig& timeline = *cluster.config.find_timeline({source.tenant, id});
    timeline.system_id.clear();  // As for any new project, these are set after initdb.
    timeline.members.clear();
    source.check.catalog = {};
    operation.steps.push_back({control::StepKind::kCreateTimeline, id});
  }
  operation.steps.push_back({control::StepKind::kCopySource, id});
  stage_source(cluster, source);
  return stage_catalog_of_source(cluster, source, id);
}

Result<Lsn> copy_source(state::Cluster& cluster, const control::Operation& operation) {
  return SourceCopy(cluster, operation).run();
}

}  // namespace helium::sources
