#include "common/base/accounts/fair_semaphore.h"

#include <chrono>

namespace helium {
namespace {

struct SlotWaiter {
  bool has_slot = false;
  CondVar granted;
};

}  // namespace

FairSemaphore::Slot FairSemaphore::acquire(const TenantId& tenant, const std::function<bool()>& should_give_up) {
  using std::chrono::steady_clock;
  SlotWaiter waiter;
  MutexLock lock(mutex_);
  queue_.push(tenant, &waiter);
  grant_free_slots();
  while (!waiter.granted.wait_for(lock, std::chrono::milliseconds(20), [&] { return waiter.has_slot; })) {
    lock.unlock();
    const bool gives_up = should_give_up();
    lock.lock();
    if (!gives_up || waiter.has_slot) continue;
    queue_.remove(tenant, &waiter);
    return nullptr;
  }
  return {this, [this, tenant, began = steady_clock::now()](void*) {
            const MutexLock release_lock(mutex_);
            queue_.finish(tenant, (steady_clock::now() - began) / std::chrono::microseconds(1));
            ++free_slots_;
            grant_free_slots();
          }};
}

void FairSemaphore::grant_free_slots() {
  for (; free_slots_ > 0 && queue_.can_start(); --free_slots_) {
    auto& waiter = *static_cast<SlotWaiter*>(queue_.start());
    waiter.has_slot = true;
    waiter.granted.notify_one();
  }
}

}  // namespace helium
