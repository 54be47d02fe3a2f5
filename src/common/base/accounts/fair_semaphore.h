// FairSemaphore shares a fixed number of slots, such as connections, among tenants. A free slot goes to the waiting
// tenant that has held slots for the shortest time (fair_queue.h). Thread safe.

#pragma once

#include <functional>
#include <memory>
#include "common/base/accounts/fair_queue.h"
#include "common/base/threads/mutex.h"

namespace helium {

class FairSemaphore {
 public:
  // Holds a slot until it is destroyed, which must happen before the semaphore is.
  using Slot = std::shared_ptr<void>;

  FairSemaphore(size_t slots, size_t slots_per_tenant) : free_slots_(slots), queue_(slots_per_tenant) {}

  // Waits for a slot. Meanwhile, it calls `should_give_up` every 20 ms without a lock, and returns null once that is
  // true.
  Slot acquire(const TenantId& tenant, const std::function<bool()>& should_give_up);

 private:
  void grant_free_slots() REQUIRES(mutex_);

  Mutex mutex_;
  size_t free_slots_ GUARDED_BY(mutex_);
  FairQueue queue_ GUARDED_BY(mutex_);
};

}  // namespace helium
