// While a ReachLimit exists, layer reads on the current thread do not wait for any storage tier slower than the given
// one.
//
// A read that needs a slower tier fails with kUnavailable, and was_exceeded() then returns true. The caller must
// discard the result and retry on a thread that may wait longer. Without a limit, reads use any tier. Limits cannot be
// nested.

#pragma once

#include "common/base/result.h"

namespace helium::layer {

// The storage tiers, fastest first. kMemory includes the kernel's page cache.
enum class Reach { kMemory, kDisk, kObjectStore };

class ReachLimit {
 public:
  explicit ReachLimit(Reach reach) : reach_(reach) { current_ = this; }
  ~ReachLimit() { current_ = nullptr; }
  ReachLimit(const ReachLimit&) = delete;
  ReachLimit& operator=(const ReachLimit&) = delete;

  bool was_exceeded() const { return was_exceeded_; }

  // Returns true if the current thread may wait for the given tier.
  static bool includes(Reach reach) { return current_ == nullptr || reach <= current_->reach_; }

  // Call this before accessing the tier `reach`. If the limit excludes that tier, it fails and marks the limit as
  // exceeded.
  static Status allows(Reach reach) {
    if (includes(reach)) return {};
    current_->was_exceeded_ = true;
    return fail(ErrorCode::kUnavailable, "the read needs a slower storage tier than this thread may wait for");
  }

 private:
  static inline thread_local ReachLimit* current_ = nullptr;
  const Reach reach_;
  bool was_exceeded_ = false;
};

}  // namespace helium::layer
