#include "control/clients/health_check.h"

#include <algorithm>
#include <future>
#include <thread>

#include "common/base/threads/backoff.h"
#include "control/clients/storage_api.h"

namespace helium::clients {
namespace {

// A safekeeper or pageserver that lacks committed WAL counts as stalled if it makes no progress for this long.
constexpr auto kStallTimeout = std::chrono::seconds(5);
constexpr Timeout kHealthRequestTimeout = std::chrono::seconds(3);

// One round of requests. It queries each safekeeper once, and a pageserver once for each timeline that it must ingest.
class HealthSampler {
 public:
  HealthSampler(const state::ClusterConfig& config, std::map<uint64_t, SafekeeperListing>& listings)
      : config_(config), listings_(listings) {
    std::map<uint64_t, std::future<bool>> requests;
    for (const state::SafekeeperConfig& safekeeper : config.safekeepers) {
      if (safekeeper.role == state::SafekeeperRole::kRetired) continue;
      requests[safekeeper.id] =
          std::async(&SafekeeperListing::update, &listings[safekeeper.id], std::cref(config), safekeeper.id);
    }
    for (const state::PageserverConfig& pageserver : config.pageservers)
      pageservers_up[pageserver.id] = check_pageserver(config, pageserver.id).has_value();
    for (auto& [id, request] : requests) safekeepers_up[id] = request.get();
  }

  TimelineSample sample(const state::TenantConfig& tenant, const state::TimelineConfig& timeline) {
    TimelineSample sample;
    Lsn uploaded_lsn;
    for (const uint64_t id : timeline.members) {
      const auto& listed = listings_[id].timelines;
      if (!safekeepers_up.contains(id) || !safekeepers_up[id]) {
        sample.copies[id].state = WalCopy::State::kUnreachable;
      } else if (const auto entry = listed.find({tenant.id, timeline.id}); entry != listed.end()) {
        const WalCopy& copy = entry->second.copy;
        sample.copies[id] = copy.state == WalCopy::State::kPresent ? copy : WalCopy{.state = copy.state};
        uploaded_lsn = std::max(uploaded_lsn, entry->second.remote_consistent_lsn);
      } else {
        const bool had_copy = std::ranges::count(timeline.confirmed_by, id) > 0;
        sample.copies[id].state = had_copy ? WalCopy::State::kMissing : WalCopy::State::kNotReady;
      }
    }
    // Query the pageserver only if the branch has committed WAL that is not in uploaded layer files yet. This avoids a
    // request for each idle branch.
    for (uint32_t number = 0; number < tenant.shard_map.serving_count(); ++number) {
      const state::ShardConfig& shard = tenant.shards[number];
      ShardSample& added = sample.shards.emplace_back();
      if (pageservers_up[shard.pageserver] && uploaded_lsn < sample.commit_lsn())
        added.ingest = ingest_position(shard, timeline_path(tenant.shard_map.shard(tenant.id, number), timeline.id));
      added.is_pageserver_up = pageservers_up[shard.pageserver];
    }
    return sample;
  }

  std::map<uint64_t, bool> safekeepers_up, pageservers_up;

 private:
  // Returns how far the pageserver has ingested the timeline's WAL. Returns nothing for a detached tenant or an
  // archived timeline, which are not meant to ingest. For a timeline that the pageserver could not load or attach, the
  // result has an error and no LSN.
  std::optional<IngestPosition> ingest_position(const state::ShardConfig& shard, const std::string& path) {
    const auto response = decode_response<PageserverTimeline>(
        call_pageserver(config_, shard.pageserver, "GET", path, nullptr, kHealthRequestTimeout));
    if (!response && response.error().code == ErrorCode::kTimeout)
      pageservers_up[shard.pageserver] = false;
    else if (!response && response.error().code != ErrorCode::kNotFound && !shard.moving_to)
      return IngestPosition{Lsn(), response.error().full_text()};
    if (!response || response->is_archived) return std::nullopt;
    return IngestPosition{response->last_record_lsn,
                          response->state == "Broken" ? response->reason : response->ingest_error};
  }

  const state::ClusterConfig& config_;
  std::map<uint64_t, SafekeeperListing>& listings_;
};

struct SampledBranch {
  const state::TenantConfig* tenant;
  const state::TimelineConfig* timeline;
  TimelineSample first, latest;

  bool is_undecided() const { return awaits_progress(first, latest); }
};

// Samples the branches that have a lagging daemon again, until all those daemons have made progress or kStallTimeout
// has passed.
void wait_for_progress(const state::ClusterConfig& config, std::map<uint64_t, SafekeeperListing>& listings,
                       std::vector<SampledBranch>& branches) {
  const auto deadline = std::chrono::steady_clock::now() + kStallTimeout;
  constexpr Backoff kBackoff{std::chrono::milliseconds(20), std::chrono::milliseconds(1000)};
  for (auto delay = kBackoff.first; std::ranges::any_of(branches, &SampledBranch::is_undecided);
       delay = kBackoff.next(delay)) {
    if (std::chrono::steady_clock::now() >= deadline) return;
    std::this_thread::sleep_for(delay);
    HealthSampler sampler(config, listings);
    for (SampledBranch& branch : branches) {
      if (branch.is_undecided()) branch.latest = sampler.sample(*branch.tenant, *branch.timeline);
    }
  }
}

}  // namespace

StorageHealth check_storage_health(const state::ClusterConfig& config) {
  return StorageHealthMonitor().check(config, std::nullopt);
}

StorageHealth StorageHealthMonitor::check(const state::ClusterConfig& config,
                                          const state::TenantScope& changed_tenants) {
  HealthSampler sampler(config, listings_);
  const bool have_daemons_changed =
      safekeepers_up_ != sampler.safekeepers_up || pageservers_up_ != sampler.pageservers_up;
  safekeepers_up_ = sampler.safekeepers_up;
  pageservers_up_ = sampler.pageservers_up;
  std::set<TenantTimelineId> due = std::exchange(unhealthy_, {});
  for (auto& [id, listing] : listings_) due.merge(std::exchange(listing.changed, {}));

  std::vector<SampledBranch> branches;
  const auto add = [&](const state::TenantConfig* tenant, const state::TimelineConfig* timeline) {
    if (timeline == nullptr || timeline->creation) return;
    const TimelineSample sample = sampler.sample(*tenant, *timeline);
    branches.push_back({tenant, timeline, sample, sample});
  };
  const state::TenantScope scope = have_daemons_changed ? std::nullopt : changed_tenants;
  for (const state::TenantConfig* tenant : state::tenants_in(config, scope)) {
    for (const state::TimelineConfig& timeline : tenant->timelines) add(tenant, &timeline);
  }
  for (const TenantTimelineId& id : due) {
    if (scope && !scope->contains(id.tenant)) add(config.find_tenant(id.tenant), config.find_timeline(id));
  }
  wait_for_progress(config, listings_, branches);

  StorageHealth result{sampler.safekeepers_up, sampler.pageservers_up};
  for (const auto& [tenant, timeline, first, latest] : branches) {
    TimelineHealth health = evaluate_timeline(first, latest);
    if (!timeline->has_wal()) {
      std::erase_if(health.findings,
                    [](const auto& each) { return each.kind != HealthFinding::Kind::kPageserverDown; });
    }
    if (!health.findings.empty()) unhealthy_.insert({tenant->id, timeline->id});
    result.branches.push_back({{tenant->id, timeline->id},
                               timeline->branch.id,
                               timeline->branch_name,
                               timeline->has_wal(),
                               std::move(health)});
    for (const auto& [id, copy] : latest.copies) result.branches.back().copies[id] = copy.state;
  }
  return result;
}

}  // namespace helium::clients
