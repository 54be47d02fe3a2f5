#include "control/clients/branch_point.h"

#include <fmt/format.h>

#include <thread>

#include "common/base/output.h"
#include "common/base/timestamp.h"
#include "common/pg/wal/wal_position.h"
#include "common/state/notice.h"
#include "control/clients/history_check.h"
#include "control/clients/now.h"
#include "control/store/history_timelines.h"
#include "common/base/threads/mutex.h"
#include "common/state/error_codes.h"

namespace helium::clients {
namespace {

constexpr auto kIngestTimeout = std::chrono::seconds(30);
// Ingest counts as stalled after this long without progress.
constexpr auto kIngestStallTimeout = std::chrono::seconds(60);

Mutex source_times_mutex;
std::map<TimelineId, state::UnixMillis> source_times GUARDED_BY(source_times_mutex);

// A follower that keeps up reports the present time within a few seconds.
bool wait_for_source_time(const TimelineId& timeline, Timestamp time) {
  const state::UnixMillis wanted = time.time_since_epoch() / std::chrono::milliseconds(1);
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(50))) {
    if (source_time(timeline) > wanted) return true;
    if (state::unix_millis() - wanted > 10'000) return false;
  }
}

Result<nlohmann::json> query_time(const state::ClusterConfig& config, const TenantTimelineId& id, Timestamp time,
                                  const std::string& options = "") {
  std::string text = format_timestamp(time);
  text.replace(text.find(' '), 1, "T").replace(text.find('+'), 3, "Z");
  return call_pageserver(config, "GET", timeline_path(id) + "/get_lsn_by_timestamp?timestamp=" + text + options);
}

Result<Lsn> query_lsn_at(const state::ClusterConfig& config, const TenantTimelineId& id, Timestamp time) {
  HELIUM_ASSIGN(const auto response, query_time(config, id, time));
  return lsn_field(response, "lsn");
}

Result<Lsn> lsn_at(const state::ClusterConfig& config, const TenantId& tenant, const state::TimelineConfig& timeline,
                   const std::string& text) {
  HELIUM_ASSIGN(const Timestamp time, parse_timestamp(text));
  if (time > std::chrono::floor<std::chrono::microseconds>(std::chrono::system_clock::now())) {
    return fail(ErrorCode::kInvalid, fmt::format("time {} is in the future", format_timestamp(time)),
                "Check the time zone.");
  }

  const bool is_complete = !timeline.branch.has_source || wait_for_source_time(timeline.id, time);
  HELIUM_TRY(wait_until_current(config, tenant, timeline));
  const TenantTimelineId id{tenant, timeline.id};
  const Lsn followed_until = timeline.logically_followed_until();
  if (followed_until != Lsn::max()) {
    const Timestamp now = std::chrono::floor<std::chrono::microseconds>(std::chrono::system_clock::now());
    HELIUM_ASSIGN(const Lsn last_commit, is_complete ? Lsn::max() : query_lsn_at(config, id, now));
    HELIUM_ASSIGN(const Lsn lsn, query_lsn_at(config, id, time));
    if (lsn > followed_until && lsn < last_commit) return lsn;
  }
  if (followed_until.is_valid()) {
    HELIUM_ASSIGN(const auto found, query_time(config, id, time, "&followed_until=" + to_string(followed_until)));
    if (is_complete || found.value("is_complete", false)) return lsn_field(found, "lsn");
  }
  return fail(kInvalidRequest,
              fmt::format("branch '{}' may lack commits that its source made before {}", timeline.branch_name,
                          format_timestamp(time)),
              "Choose an earlier time, or none for the newest data that it has.");
}

const state::TimelineConfig* earlier_history(const state::ClusterConfig& config, const TenantId& tenant,
                                             const state::TimelineConfig& timeline) {
  const state::TenantConfig* found = config.find_tenant(tenant);
  return found != nullptr ? state::predecessor_of(*found, timeline) : nullptr;
}

Result<BranchPoint> point_at(const state::ClusterConfig& config, const TenantId& tenant,
                             const state::TimelineConfig& timeline, const std::string& time) {
  const Result<Lsn> lsn = lsn_at(config, tenant, timeline, time);
  if (lsn) return BranchPoint{timeline.id, *lsn, false, {}};
  const state::TimelineConfig* history = earlier_history(config, tenant, timeline);
  if (history == nullptr) return fail(lsn.error());
  HELIUM_ASSIGN(const BranchPoint point, point_at(config, tenant, *history, time));
  if (point.ancestor_id != history->id) return point;
  // The history timeline yields its last commit for every later time too, even for one that `timeline` no longer
  // retains. So only an earlier commit is a valid result.
  const Timestamp now = std::chrono::floor<std::chrono::microseconds>(std::chrono::system_clock::now());
  HELIUM_ASSIGN(const Lsn last_commit, lsn_at(config, tenant, *history, format_timestamp(now)));
  if (point.lsn < last_commit && point.lsn <= timeline.start_lsn) return point;
  return fail(lsn.error());
}

}  // namespace

state::UnixMillis source_time(const TimelineId& timeline) {
  const MutexLock lock(source_times_mutex);
  return source_times[timeline];
}

void note_source_time(const TimelineId& timeline, state::UnixMillis complete_until) {
  const MutexLock lock(source_times_mutex);
  source_times[timeline] = std::max(source_times[timeline], std::min(complete_until, state::unix_millis()));
}

Status wait_for_ingest(const state::ClusterConfig& config, const TenantTimelineId& id, Lsn lsn) {
  const auto deadline = std::chrono::steady_clock::now() + kIngestTimeout;
  const state::WaitNotice notice(fmt::format("the pageserver to ingest WAL up to {}", to_string(lsn)));
  while (true) {
    HELIUM_ASSIGN(const PageserverTimeline timeline, pageserver_timeline(config, id));
    if (timeline.readable_lsn >= lsn) return {};
    if (std::chrono::steady_clock::now() >= deadline) {
      return fail(ErrorCode::kTimeout,
                  fmt::format("the pageserver has ingested WAL only up to {}, but {} is needed",
                              to_string(timeline.readable_lsn), to_string(lsn)),
                  "Try again later.");
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
}

Status wait_for_ingest_with_progress(const state::ClusterConfig& config, const TenantTimelineId& id,
                                     const std::string& name, Lsn upto, std::optional<ShardId> only_shard) {
  Lsn last;
  auto last_progress = std::chrono::steady_clock::now();
  auto last_printed = last_progress;
  while (true) {
    HELIUM_ASSIGN(const PageserverTimeline now,
                  only_shard ? pageserver_timeline(config, *only_shard, id.timeline) : pageserver_timeline(config, id));
    if (now.readable_lsn >= upto) return {};
    const auto time = std::chrono::steady_clock::now();
    if (now.readable_lsn != last) {
      last = now.readable_lsn;
      last_progress = time;
    }
    if (time - last_progress > kIngestStallTimeout)
      return fail(ErrorCode::kTimeout,
                  fmt::format("the pageserver's ingest of branch '{}' is stalled at {} of {}{}", name, to_string(last),
                              to_string(upto), now.ingest_error.empty() ? "" : " (" + now.ingest_error + ")"),
                  "The WAL is not lost. Check the pageserver's log.");
    if (time - last_printed > std::chrono::seconds(1)) {
      last_printed = time;
      print_to(stderr, "branch '{}': WAL up to {} of {}\n", name, to_string(now.readable_lsn), to_string(upto));
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
}

Status wait_until_current(const state::ClusterConfig& config, const TenantId& tenant,
                          const state::TimelineConfig& timeline) {
  if (timeline.branch.is_history()) return {};  // It has all the WAL that it will ever get.
  HELIUM_ASSIGN(const Lsn now, resolve_now(config, tenant, timeline));
  // If neither the safekeepers nor the pageserver have all WAL that is known to be committed, the safekeepers may have
  // been restored from an old backup. Such a restore is harmless here while the pageserver has all committed WAL.
  HELIUM_ASSIGN(const PageserverTimeline seen, pageserver_timeline(config, {tenant, timeline.id}));
  if (seen.known_commit_lsn > std::max(now, seen.last_record_lsn))
    HELIUM_TRY(check_one_history(config, tenant, timeline));
  return wait_for_ingest(config, {tenant, timeline.id}, now);
}

Result<BranchPoint> choose_branch_point(const state::ClusterConfig& config, const TenantId& tenant,
                                        const state::TimelineConfig& ancestor, const PointInTime& point_in_time) {
  if (!point_in_time.time.empty()) return point_at(config, tenant, ancestor, point_in_time.time);
  if (point_in_time.lsn.empty()) {
    HELIUM_ASSIGN(const Lsn now, resolve_checked_now(config, tenant, ancestor));
    // Soon after a restart, the pageserver may have this branch's WAL but not yet its ancestors'. It cannot branch
    // there until it does.
    HELIUM_ASSIGN(const PageserverTimeline seen, pageserver_timeline(config, {tenant, ancestor.id}));
    if (now > std::max(seen.start_lsn, seen.readable_lsn) && now <= seen.last_record_lsn)
      HELIUM_TRY(wait_for_ingest(config, {tenant, ancestor.id}, now));
    return BranchPoint{ancestor.id, now, true, {}};
  }
  HELIUM_ASSIGN(const Lsn named, parse_lsn(point_in_time.lsn));
  if (const state::TimelineConfig* history = earlier_history(config, tenant, ancestor);
      history != nullptr && named < ancestor.start_lsn)
    return choose_branch_point(config, tenant, *history, point_in_time);
  const Lsn lsn = std::max(pg::as_record_end(named), std::min(named, ancestor.start_lsn));
  const TenantTimelineId id{tenant, ancestor.id};
  HELIUM_ASSIGN(const PageserverTimeline seen, pageserver_timeline(config, id));
  if (lsn > seen.last_record_lsn) {
    HELIUM_ASSIGN(const Lsn now, resolve_checked_now(config, tenant, ancestor));
    if (lsn > now) {
      return fail(ErrorCode::kInvalid,
                  fmt::format("LSN {} is after the end of branch '{}', which ends at {}", to_string(named),
                              ancestor.branch_name, to_string(now)),
                  "Choose an earlier LSN.");
    }
  }
  HELIUM_TRY(wait_for_ingest(config, id, lsn));
  return BranchPoint{ancestor.id, lsn, false, {}};
}

Result<LeasedPoint> lease_point_in_time(const state::ClusterConfig& config, const TenantId& tenant,
                                        const state::TimelineConfig& branch, const PointInTime& point_in_time) {
  HELIUM_ASSIGN(const BranchPoint point, choose_branch_point(config, tenant, branch, point_in_time));
  return lease_point(config, tenant, *config.find_timeline({tenant, point.ancestor_id}), point);
}

Result<LeasedPoint> lease_point(const state::ClusterConfig& config, const TenantId& tenant,
                                const state::TimelineConfig& branch, const BranchPoint& point) {
  // An exact point's LSN came from the safekeepers, so the pageserver may not have ingested WAL up to it yet.
  if (point.exact) HELIUM_TRY(wait_until_current(config, tenant, branch));
  HELIUM_ASSIGN(const auto lease, call_pageserver(config, "POST", timeline_path({tenant, branch.id}) + "/lsn_lease",
                                                  nlohmann::json{{"lsn", to_string(point.lsn)}}));
  HELIUM_ASSIGN(const Lsn lsn, lsn_field(lease, "lsn"));
  return LeasedPoint{lsn, point.lsn < branch.start_lsn ? lsn : std::max(lsn, branch.start_lsn), branch.id};
}

}  // namespace helium::clients
