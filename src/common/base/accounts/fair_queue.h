// FairQueue decides whose work starts next: that of the tenant whose finished work has cost the least so far. The items
// of one tenant start in order, and only a limited number of them run at once.
//
// A tenant gains no credit while it has no work, and does not lose its debt by pausing while others work. The queue
// only points to its items. It has no clock and is not thread safe. Source: Goyal, Vin and Cheng, "Start-time Fair
// Queuing", SIGCOMM 1996.

#pragma once

#include <list>
#include <map>
#include <optional>
#include "common/base/ids.h"

namespace helium {

class FairQueue {
 public:
  explicit FairQueue(size_t running_per_tenant) : running_per_tenant_(running_per_tenant) {}

  void push(const TenantId& tenant, void* item);
  // Removes an item that has not started. Does nothing if it is not in the queue.
  void remove(const TenantId& tenant, void* item);
  bool can_start() const { return !order_.empty(); }
  // Removes and returns the next item. Requires can_start(). The item counts as running until finish().
  void* start();
  // `cost` has any unit, but the same one in all calls.
  void finish(const TenantId& tenant, uint64_t cost);

 private:
  using Rank = std::pair<uint64_t, uint64_t>;  // The cost, and a sequence number.
  struct Tenant {
    std::list<void*> waiting;
    size_t running = 0;
    uint64_t cost = 0;
    std::optional<Rank> rank;  // The key in order_.
  };
  void update_rank(Tenant& tenant);

  const size_t running_per_tenant_;
  std::map<TenantId, Tenant> tenants_;
  std::map<Rank, Tenant*> order_;  // The tenants that may start an item.
  uint64_t started_cost_ = 0;      // The cost of the tenant that started last. No waiting tenant has a lower one.
  uint64_t sequence_ = 0;
  size_t running_ = 0, finished_since_sweep_ = 0;
};

}  // namespace helium
