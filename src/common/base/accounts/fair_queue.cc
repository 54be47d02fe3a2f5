#include "common/base/accounts/fair_queue.h"

#include <algorithm>
#include <utility>

namespace helium {

void FairQueue::update_rank(Tenant& tenant) {
  if (tenant.rank) order_.erase(*std::exchange(tenant.rank, std::nullopt));
  if (tenant.waiting.empty() || tenant.running >= running_per_tenant_) return;
  tenant.cost = std::max(tenant.cost, started_cost_);
  order_[tenant.rank.emplace(tenant.cost, ++sequence_)] = &tenant;
}

void FairQueue::push(const TenantId& id, void* item) {
  Tenant& tenant = tenants_[id];
  tenant.waiting.push_back(item);
  if (!tenant.rank) update_rank(tenant);
}

void FairQueue::remove(const TenantId& id, void* item) {
  const auto found = tenants_.find(id);
  if (found == tenants_.end()) return;
  found->second.waiting.remove(item);
  if (found->second.waiting.empty()) update_rank(found->second);
}

void* FairQueue::start() {
  Tenant& tenant = *order_.begin()->second;
  void* const item = tenant.waiting.front();
  tenant.waiting.pop_front();
  started_cost_ = tenant.cost;
  ++tenant.running;
  ++running_;
  update_rank(tenant);
  return item;
}

void FairQueue::finish(const TenantId& id, uint64_t cost) {
  Tenant& tenant = tenants_.at(id);
  --tenant.running;
  tenant.cost += std::max<uint64_t>(cost, 1);
  update_rank(tenant);
  if (--running_ == 0 && order_.empty()) return tenants_.clear();
  if (++finished_since_sweep_ < tenants_.size()) return;
  finished_since_sweep_ = 0;
  std::erase_if(tenants_, [&](const auto& each) {
    return each.second.waiting.empty() && each.second.running == 0 && each.second.cost <= started_cost_;
  });
}

}  // namespace helium
