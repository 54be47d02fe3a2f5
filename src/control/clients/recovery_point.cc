#include "control/clients/recovery_point.h"

#include <fmt/format.h>

#include <algorithm>
#include <future>
#include <set>
#include <vector>

#include "common/wire/json_reader.h"
#include "control/clients/storage_api.h"

namespace helium::clients {
namespace {

// The lag may exceed the interval by this much before it counts as late, which matters for very short intervals.
constexpr std::chrono::seconds kRecoveryPointGrace{10};

Result<SafekeeperUploads> fetch_uploads(const state::ClusterConfig& config, uint64_t safekeeper_id,
                                        bool skips_dormant) {
  HELIUM_ASSIGN(const nlohmann::json object,
                get_json_from_safekeeper(config, safekeeper_id,
                                         fmt::format("/v1/recovery_point?skip_dormant={}", skips_dormant)));
  if (!object.is_object()) return fail(ErrorCode::kInvalid, "the safekeeper's response is not a JSON object");
  wire::JsonReader fields(object);
  SafekeeperUploads uploads{.interval = std::chrono::milliseconds(fields.get<uint64_t>("interval_ms")),
                            .fence_reason = fields.get<std::string>("fence_reason"),
                            .is_complete = fields.get<bool>("is_complete")};
  fields.read_objects("timelines", [&](wire::JsonReader& entry) {
    const TenantTimelineId id{entry.parsed("tenant_id", parse_tenant_id),
                              entry.parsed("timeline_id", parse_timeline_id)};
    uploads.timelines[id] = {.point = {.uploaded_lsn = entry.parsed("uploaded_lsn", parse_lsn),
                                       .commit_lsn = entry.parsed("commit_lsn", parse_lsn),
                                       .lag = std::chrono::milliseconds(entry.get<uint64_t>("lag_ms")),
                                       .error = entry.get<std::string>("error")},
                             .is_known = entry.get<bool>("is_known")};
  });
  HELIUM_TRY(fields.status());
  return uploads;
}

// Each member knows only of the uploads that it has made or seen, and may lack commits. So the store has the highest
// reported position, and any member with commits after that position gives an upper bound on their age.
SafekeeperUploads::Timeline combine_members(std::span<const SafekeeperUploads::Timeline* const> members) {
  SafekeeperUploads::Timeline combined{.point = {}, .is_known = false};
  TimelineRecoveryPoint& point = combined.point;
  for (const SafekeeperUploads::Timeline* member : members) {
    point.uploaded_lsn = std::max(point.uploaded_lsn, member->point.uploaded_lsn);
    point.commit_lsn = std::max(point.commit_lsn, member->point.commit_lsn);
  }
  if (point.uploaded_lsn >= point.commit_lsn)
    return {.point = {point.uploaded_lsn, point.commit_lsn, std::chrono::milliseconds(0)}};
  for (const SafekeeperUploads::Timeline* member : members) {
    if (member->point.commit_lsn <= point.uploaded_lsn) continue;
    if (point.error.empty()) point.error = member->point.error;
    // A member that has just started does not know how old its commits are.
    if (combined.is_known && !member->is_known) continue;
    const bool is_first = !point.lag || combined.is_known != member->is_known;
    point.lag = is_first ? member->point.lag : std::min(point.lag, member->point.lag);
    combined.is_known = member->is_known;
  }
  return combined;
}

// Fewer than half of a timeline's members may all have missed a commit.
void forget_unproved_lags(const state::ClusterConfig& config, const std::set<uint64_t>& responding,
                          RecoveryPoint& point) {
  for (const state::TenantConfig& tenant : config.tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      const auto count = std::ranges::count_if(timeline.members, [&](uint64_t id) { return responding.contains(id); });
      if (!timeline.has_wal() || timeline.branch.is_purging || 2 * count >= std::ssize(timeline.members)) continue;
      point.lag.reset();
      if (const auto found = point.timelines.find({tenant.id, timeline.id}); found != point.timelines.end())
        found->second.lag.reset();
      if (point.problem.empty()) point.problem = "too few safekeepers respond";
    }
  }
}

}  // namespace

RecoveryPoint combine_uploads(std::span<const SafekeeperUploads> responses) {
  if (responses.empty()) return {.lag = std::nullopt, .problem = "no safekeeper responds", .timelines = {}};
  std::map<TenantTimelineId, std::vector<const SafekeeperUploads::Timeline*>> members;
  std::chrono::milliseconds interval{0}, max_lag{0};
  std::string fence_reason;
  for (const SafekeeperUploads& response : responses) {
    interval = std::max(interval, response.interval);
    if (fence_reason.empty()) fence_reason = response.fence_reason;
    for (const auto& [id, timeline] : response.timelines) members[id].push_back(&timeline);
  }
  RecoveryPoint result;
  bool is_known = std::ranges::any_of(responses, &SafekeeperUploads::is_complete);
  for (const auto& [id, timelines] : members) {
    SafekeeperUploads::Timeline combined = combine_members(timelines);
    max_lag = std::max(max_lag, *combined.point.lag);
    is_known &= combined.is_known;
    if (!combined.is_known) combined.point.lag.reset();
    if (result.problem.empty()) result.problem = combined.point.error;
    result.timelines[id] = std::move(combined.point);
  }
  if (is_known && fence_reason.empty()) result.lag = max_lag;
  result.is_late = !fence_reason.empty() || max_lag > interval + kRecoveryPointGrace;
  if (!fence_reason.empty()) result.problem = fence_reason;
  if (result.problem.empty() && !is_known) result.problem = "the safekeepers are comparing their WAL with the store";
  if (result.problem.empty() && result.is_late) result.problem = "the object store is slow or does not respond";
  return result;
}

RecoveryPoint fetch_recovery_point(const state::Cluster& cluster, bool skips_dormant) {
  if (!cluster.object_store())
    return {.lag = std::nullopt, .problem = "the cluster has no object store", .timelines = {}};
  std::map<uint64_t, std::future<Result<SafekeeperUploads>>> requests;
  for (const state::SafekeeperConfig& safekeeper : cluster.config.safekeepers) {
    if (safekeeper.role != state::SafekeeperRole::kRetired)
      requests.emplace(safekeeper.id, std::async(std::launch::async, fetch_uploads, std::cref(cluster.config),
                                                 safekeeper.id, skips_dormant));
  }
  std::vector<SafekeeperUploads> responses;

  std::set<uint64_t> complete;
  for (auto& [id, request] : requests) {
    Result<SafekeeperUploads> response = request.get();
    if (response && response->is_complete) complete.insert(id);
    if (response) responses.push_back(std::move(*response));
  }

  RecoveryPoint point = combine_uploads(responses);
  if (complete.size() < requests.size()) forget_unproved_lags(cluster.config, complete, point);
  // A member that has skipped a timeline may have uploaded the WAL that another one reports as late.
  return skips_dormant && point.is_late ? fetch_recovery_point(cluster) : std::move(point);
}

std::string describe_lag(UploadLag lag) {
  if (!lag) return "unknown";
  if (lag->count() == 0) return "now";
  const int64_t seconds = std::chrono::ceil<std::chrono::seconds>(*lag).count();
  return seconds < 300 ? fmt::format("{} s ago", seconds) : fmt::format("{} minutes ago", (seconds + 59) / 60);
}

}  // namespace helium::clients
