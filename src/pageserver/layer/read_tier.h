// While a ReadTierLimit exists, layer reads on the current thread do not wait for any storage tier slower than the
// given one.
//
// A read that needs a slower tier fails with kUnavailable, and was_exceeded() then returns true. The caller must
// discard the result and retry on a thread that may wait longer. Without a limit, reads use any tier. A nested limit
// can only be stricter, and does not mark the outer one as exceeded.

#pragma once

#include "common/base/result.h"

namespace helium::layer {

// The storage tiers, fastest first. kMemory includes the kernel's page cache.
enum class ReadTier { kMemory, kDisk, kObjectStore };

class ReadTierLimit {
 public:
  explicit ReadTierLimit(ReadTier tier) : outer_(current_), tier_(includes(tier) ? tier : current_->tier_) {
    current_ = this;
  }
  ~ReadTierLimit() { current_ = outer_; }
  ReadTierLimit(const ReadTierLimit&) = delete;
  ReadTierLimit& operator=(const ReadTierLimit&) = delete;

  bool was_exceeded() const { return was_exceeded_; }

  // Returns true if the current thread may wait for the given tier.
  static bool includes(ReadTier tier) { return current_ == nullptr || tier <= current_->tier_; }

  // Call this before accessing `tier`. If the limit excludes that tier, it fails and marks the limit as
  // exceeded.
  static Status check_allowed(ReadTier tier) {
    if (includes(tier)) return {};
    current_->was_exceeded_ = true;
    return fail(ErrorCode::kUnavailable, "the read needs a slower storage tier than this thread may wait for");
  }

 private:
  static inline thread_local ReadTierLimit* current_ = nullptr;
  ReadTierLimit* const outer_;
  const ReadTier tier_;
  bool was_exceeded_ = false;
};

}  // namespace helium::layer
