#include "control/core/endpoints/fence.h"

#include "common/base/output.h"
#include "common/state/endpoint.h"
#include "common/state/work_lock.h"
#include "common/walclient/wal_proposer.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/endpoint_keys.h"
#include "control/store/endpoint_records.h"
#include "node/endpoints/old_primaries.h"
#include <future>
#include <thread>

namespace helium::control {
namespace {

constexpr Timeout kFenceTimeout = std::chrono::seconds(10);

Result<Lsn> win_election(walclient::WalProposer::Options options) {
  auto proposer = std::make_unique<walclient::WalProposer>(std::move(options));
  HELIUM_ASSIGN(const auto elected, proposer->elect(kFenceTimeout));
  // Its destructor waits for a connection attempt to a dead safekeeper, and a failover must not.
  std::packaged_task<void()> destroy([ended = std::move(proposer)]() mutable { ended.reset(); });
  const std::future<void> destroyed = destroy.get_future();
  std::thread(std::move(destroy)).detach();
  destroyed.wait_for(std::chrono::milliseconds(50));
  return elected.start_lsn;
}

Result<bool> has_primary_process(const state::Cluster& cluster, const TenantTimelineId& id) {
  if (node::is_primary_lock_held(cluster, id.timeline)) return true;
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, id));
  return std::ranges::any_of(running_among(cluster, endpoints), &Endpoint::is_primary);
}

}  // namespace

Status fence_timeline(const state::Cluster& cluster, const TenantTimelineId& id) {
  const state::TimelineConfig* timeline = cluster.config.find_timeline(id);
  if (timeline == nullptr || !timeline->has_wal()) return {};
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_timeline(cluster, id.timeline));
  walclient::WalProposer::Options options;
  options.timeline = id;
  options.pg_version = timeline->pg_version;
  options.buffer_bytes = 1 << 20;
  for (const uint64_t member : timeline->members) {
    if (const state::SafekeeperConfig* safekeeper = cluster.config.find_safekeeper(member))
      options.safekeepers.push_back({member, cluster.config.direct_address(*safekeeper).pg()});
  }
  FenceToken token;
  if (cluster.config.auth) {
    HELIUM_ASSIGN(token, issue_fence_token(cluster, id));
    options.token = std::move(token.token);
    options.earlier.owned = wire::TermRange::of_start(token.start_number);
  }
  const Result<Lsn> elected =
      simulated_election ? simulated_election(id, token.start_number) : win_election(std::move(options));
  if (!elected)
    return fail(Error{
        .code = ErrorCode::kTimeout,
        .message = fmt::format("the primary of branch '{}' could not be stopped or fenced", timeline->branch_name),
        .detail = elected.error().full_text(),
        .hint = "A fence needs a majority of the safekeepers. Run 'helium doctor'."});
  print_progress("the primary of branch '{}' is still running, and was fenced at {}: it can commit nothing more",
                 timeline->branch_name, to_string(*elected));
  return {};
}

Result<bool> fence_remaining_primaries(const state::Cluster& cluster, const TenantTimelineId& id) {
  const state::TenantConfig* tenant = cluster.config.find_tenant(id.tenant);
  if (tenant == nullptr) return false;
  bool has_fenced = false;
  for (const state::TimelineConfig& timeline : tenant->timelines) {
    if (id.timeline.is_valid() && timeline.id != id.timeline) continue;
    if (!timeline.has_wal()) continue;
    HELIUM_ASSIGN(const bool has_primary, has_primary_process(cluster, {id.tenant, timeline.id}));
    if (!has_primary) continue;
    HELIUM_TRY(fence_timeline(cluster, {id.tenant, timeline.id}));
    has_fenced = true;
  }
  return has_fenced;
}

}  // namespace helium::control
