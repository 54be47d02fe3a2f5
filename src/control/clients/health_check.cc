#include "control/clients/health_check.h"

#include <algorithm>
#include <future>
#include <thread>

#include "common/base/threads/backoff.h"
#include "control/clients/pageserver_call.h"

namespace helium::clients {
namespace {

// A safekeeper or pageserver that lacks committed WAL counts as stalled if it makes no progress for this long.
constexpr auto kStallTimeout = std::chrono::seconds(5);
constexpr Timeout kHealthRequestTimeout = std::chrono::seconds(3);

// The entries of one safekeeper's GET /v1/timeline, by tenant id followed by timeline id.
using TimelineListing = std::map<std::string, nlohmann::json>;

std::optional<TimelineListing> list_safekeeper_timelines(const state::ClusterConfig& config, uint64_t safekeeper_id) {
  // An earlier release ignores the parameter and returns all fields.
  const Result<std::string> response = get_from_safekeeper(config, safekeeper_id, "/v1/timeline?brief=true");
  auto entries = nlohmann::json::parse(response.value_or(""), nullptr, false);
  if (!entries.is_array()) return std::nullopt;
  TimelineListing listing;
  for (nlohmann::json& entry : entries) {
    if (!entry.is_object()) continue;
    const std::string key = entry.value("tenant_id", "") + entry.value("timeline_id", "");
    listing[key] = std::move(entry);
  }
  return listing;
}

// One round of requests. It queries each safekeeper once, and a pageserver once for each timeline that it must ingest.
class HealthSampler {
 public:
  explicit HealthSampler(const state::ClusterConfig& config) : config_(config) {
    std::map<uint64_t, std::future<std::optional<TimelineListing>>> requests;
    for (const state::SafekeeperConfig& safekeeper : config.safekeepers) {
      if (safekeeper.role == state::SafekeeperRole::kRetired) continue;
      requests[safekeeper.id] = std::async(list_safekeeper_timelines, std::cref(config), safekeeper.id);
    }
    for (const state::PageserverConfig& pageserver : config.pageservers)
      pageservers_up[pageserver.id] = check_pageserver(config, pageserver.id).has_value();
    for (auto& [id, request] : requests) {
      std::optional<TimelineListing> listing = request.get();
      safekeepers_up[id] = listing.has_value();
      if (listing) listings_[id] = std::move(*listing);
    }
  }

  TimelineSample sample(const state::TenantConfig& tenant, const state::TimelineConfig& timeline) {
    TimelineSample sample;
    Lsn uploaded_lsn;
    for (const uint64_t id : timeline.members) {
      const nlohmann::json* entry = find_entry(id, {tenant.id, timeline.id});
      if (entry != nullptr) {
        sample.copies[id] = decode_copy(*entry);
        uploaded_lsn = std::max(uploaded_lsn, lsn_field(*entry, "remote_consistent_lsn").value_or(Lsn()));
      } else if (listings_.contains(id)) {
        const bool had_copy = std::ranges::count(timeline.confirmed_by, id) > 0;
        sample.copies[id].state = had_copy ? WalCopy::State::kMissing : WalCopy::State::kNotReady;
      } else {
        sample.copies[id].state = WalCopy::State::kUnreachable;
      }
    }
    // Query the pageserver only if the branch has committed WAL that is not in uploaded layer files yet. This avoids a
    // request for each idle branch.
    if (pageservers_up[tenant.pageserver] && uploaded_lsn < sample.commit_lsn())
      sample.ingest = ingest_position(tenant, timeline);
    sample.is_pageserver_up = pageservers_up[tenant.pageserver];
    return sample;
  }

  std::map<uint64_t, bool> safekeepers_up, pageservers_up;

 private:
  const nlohmann::json* find_entry(uint64_t safekeeper_id, const TenantTimelineId& id) const {
    const auto listing = listings_.find(safekeeper_id);
    if (listing == listings_.end()) return nullptr;
    const auto entry = listing->second.find(to_string(id.tenant) + to_string(id.timeline));
    return entry == listing->second.end() ? nullptr : &entry->second;
  }

  static WalCopy decode_copy(const nlohmann::json& entry) {
    const std::string state = entry.value("state", "");
    if (state == "broken") return {.state = WalCopy::State::kDamaged};
    if (state != "active" || entry.value("filling", false)) return {.state = WalCopy::State::kNotReady};
    return {WalCopy::State::kPresent, number_field(entry, "log_term"), lsn_field(entry, "flush_lsn").value_or(Lsn()),
            lsn_field(entry, "commit_lsn").value_or(Lsn())};
  }

  // Returns how far the pageserver has ingested the timeline's WAL. Returns nothing for a detached tenant or an
  // archived timeline, which are not meant to ingest. For a timeline that the pageserver could not load or attach, the
  // result has an error and no LSN.
  std::optional<IngestPosition> ingest_position(const state::TenantConfig& tenant,
                                                const state::TimelineConfig& timeline) {
    const auto response = call_pageserver(config_, tenant.pageserver, "GET", timeline_path({tenant.id, timeline.id}),
                                          nullptr, kHealthRequestTimeout);
    if (!response && response.error().code == ErrorCode::kTimeout)
      pageservers_up[tenant.pageserver] = false;
    else if (!response && response.error().code != ErrorCode::kNotFound && !tenant.moving_to)
      return IngestPosition{Lsn(), response.error().full_text()};
    if (!response || !response->is_object() || response->value("is_archived", false)) return std::nullopt;
    if (response->value("state", "") == "Broken") return IngestPosition{Lsn(), response->value("reason", "")};
    const Result<Lsn> last_record_lsn = lsn_field(*response, "last_record_lsn");
    if (!last_record_lsn) return std::nullopt;
    return IngestPosition{*last_record_lsn, response->value("ingest_error", "")};
  }

  const state::ClusterConfig& config_;
  std::map<uint64_t, TimelineListing> listings_;  // Only for safekeepers that responded.
};

struct SampledBranch {
  const state::TenantConfig* tenant;
  const state::TimelineConfig* timeline;
  TimelineSample first, latest;

  bool is_undecided() const { return awaits_progress(first, latest); }
};

// Samples the branches that have a lagging daemon again, until all those daemons have made progress or kStallTimeout
// has passed.
void wait_for_progress(const state::ClusterConfig& config, std::vector<SampledBranch>& branches) {
  const auto deadline = std::chrono::steady_clock::now() + kStallTimeout;
  constexpr Backoff kBackoff{std::chrono::milliseconds(20), std::chrono::milliseconds(1000)};
  for (auto delay = kBackoff.first; std::ranges::any_of(branches, &SampledBranch::is_undecided);
       delay = kBackoff.next(delay)) {
    if (std::chrono::steady_clock::now() >= deadline) return;
    std::this_thread::sleep_for(delay);
    HealthSampler sampler(config);
    for (SampledBranch& branch : branches) {
      if (branch.is_undecided()) branch.latest = sampler.sample(*branch.tenant, *branch.timeline);
    }
  }
}

}  // namespace

bool StorageHealth::is_all_down() const {
  const auto is_up = [](const auto& daemon) { return daemon.second; };
  return std::ranges::none_of(safekeepers_up, is_up) && std::ranges::none_of(pageservers_up, is_up);
}

StorageHealth check_storage_health(const state::ClusterConfig& config) {
  HealthSampler sampler(config);
  std::vector<SampledBranch> branches;
  for (const state::TenantConfig& tenant : config.tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      if (timeline.creation) continue;
      const TimelineSample sample = sampler.sample(tenant, timeline);
      branches.push_back({&tenant, &timeline, sample, sample});
    }
  }
  wait_for_progress(config, branches);

  StorageHealth result{sampler.safekeepers_up, sampler.pageservers_up};
  for (const auto& [tenant, timeline, first, latest] : branches) {
    TimelineHealth health = evaluate_timeline(first, latest);
    if (!timeline->has_wal()) {
      std::erase_if(health.findings,
                    [](const auto& each) { return each.kind != HealthFinding::Kind::kPageserverDown; });
    }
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
