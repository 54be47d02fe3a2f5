#include "control/controller/secondary_orders.h"

#include <atomic>
#include <future>
#include <utility>

#include "common/state/endpoint.h"
#include "control/clients/secondaries.h"
#include "control/core/computes/assignments.h"

namespace helium::controller {
namespace {

constexpr auto kUseReportInterval = std::chrono::minutes(1);  // A heat map changes no more often.

// Keeps the first error, and logs no other, because the requests are repeated every few seconds.
void note_error(Status& first_error, const Status& status) {
  if (first_error) first_error = status;
}

Status configure_secondaries_at(const state::ClusterConfig& config, const Records& records, uint64_t pageserver) {
  std::set<ShardId> wanted, wanted_heat_maps;
  for (const auto& [id, secondary] : records.secondaries) {
    const state::ShardConfig* shard = config.find_shard(id);
    if (shard == nullptr || shard->pageserver == secondary) continue;
    if (secondary == pageserver) wanted.insert(id);
    if (shard->pageserver == pageserver) wanted_heat_maps.insert(id);
  }
  HELIUM_ASSIGN(const auto listed, clients::list_secondaries(config, pageserver));
  Status first_error;
  for (const auto& each : listed.secondaries) {
    // A pageserver that a shard is moving to keeps what it has downloaded.
    const auto move = records.moves.find(each.shard);
    if (wanted.erase(each.shard) == 0 && (move == records.moves.end() || move->second.to != pageserver))
      note_error(first_error, clients::remove_secondary(config, pageserver, each.shard));
  }
  for (const ShardId& id : wanted) {
    if (!records.moves.contains(id)) note_error(first_error, clients::add_secondary(config, pageserver, id));
  }
  for (const ShardId& id : listed.heat_maps) {
    if (wanted_heat_maps.erase(id) == 0)
      note_error(first_error, clients::set_heat_map_uploads(config, pageserver, id, false));
  }
  for (const ShardId& id : wanted_heat_maps)
    note_error(first_error, clients::set_heat_map_uploads(config, pageserver, id, true));
  return first_error;
}

// A secondary that is added again resumes the frequent reads of its heat map.
Status report_used_shards(const state::ClusterConfig& config, const Records& records, uint64_t pageserver,
                          const std::set<ShardId>& used) {
  for (const ShardId& id : used) {
    const state::ShardConfig* const shard = config.find_shard(id);
    if (shard == nullptr || shard->pageserver == pageserver || shard->moving_to || records.moves.contains(id)) continue;
    if (records.secondaries.contains(id) && records.secondaries.at(id) == pageserver)
      HELIUM_TRY(clients::add_secondary(config, pageserver, id));
  }
  return {};
}

}  // namespace

std::set<ShardId> SecondaryOrders::take_used_shards(const state::Cluster& cluster) {
  // A failed read only delays the report of a use, and must not hold up the other orders.
  for (const state::Endpoint& each : control::running_endpoints(cluster).value_or(std::vector<state::Endpoint>())) {
    if (const state::TenantConfig* tenant = cluster.config.find_tenant(each.tenant))
      std::ranges::copy(tenant->shard_ids(), std::inserter(used_, used_.end()));
  }
  const auto now = std::chrono::steady_clock::now();
  if (now - use_reported_at_ < kUseReportInterval) return {};
  use_reported_at_ = now;
  return std::exchange(used_, {});
}

Status SecondaryOrders::send(const state::Cluster& cluster, const Records& records, bool has_state_changed,
                             const std::set<uint64_t>& pageservers) {
  std::erase_if(scans_, [&](const auto& each) { return has_state_changed || !pageservers.contains(each.first); });
  const std::set<ShardId> used = take_used_shards(cluster);
  for (const ShardId& id : used) {
    if (records.secondaries.contains(id) && !pageservers.contains(records.secondaries.at(id))) used_.insert(id);
  }
  std::atomic<bool> has_report_failed = false;
  const auto send_to = [&](uint64_t pageserver, SlowScan* scan) {
    Status done;
    if (scan->is_due() && (done = configure_secondaries_at(cluster.config, records, pageserver)))
      scan->on_scanned(records.secondaries.size());
    const Status reported = report_used_shards(cluster.config, records, pageserver, used);
    if (!reported) has_report_failed = true;
    note_error(done, reported);
    return done;
  };
  std::vector<std::future<Status>> requests;
  for (const state::PageserverConfig& each : cluster.config.pageservers) {
    if (!pageservers.contains(each.id)) continue;
    SlowScan& scan = scans_.try_emplace(each.id, std::chrono::seconds(0)).first->second;
    if (scan.is_due() || !used.empty()) requests.push_back(std::async(send_to, each.id, &scan));
  }
  Status first_error;
  for (std::future<Status>& request : requests) note_error(first_error, request.get());
  if (has_report_failed) used_.insert(used.begin(), used.end());
  return first_error;
}

}  // namespace helium::controller
