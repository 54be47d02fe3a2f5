// ReachLimit: while it lives, this thread's reads of layers wait for nothing farther away than it says.
//
// A read that would have to fails with kUnavailable, and was_exceeded() says so: whatever came of it is then thrown away, and
// it is tried again by a thread that may wait longer. Without a limit reads go as far as they must. Limits do not nest.

#pragma once

#include "base/result.h"

namespace helium::layer {

enum class Reach { kMemory, kDisk, kObjectStore };  // memory: ours or the kernel's

class ReachLimit {
 public:
  explicit ReachLimit(Reach reach) : reach_(reach) { current_ = this; }
  ~ReachLimit() { current_ = nullptr; }
  ReachLimit(const ReachLimit&) = delete;
  ReachLimit& operator=(const ReachLimit&) = delete;

  bool was_exceeded() const { return was_exceeded_; }

  static bool includes(Reach reach) { return current_ == nullptr || reach <= current_->reach_; }

  // Asked by who is about to go there.
  static Status allows(Reach reach) {
    if (includes(reach)) return {};
    current_->was_exceeded_ = true;
    return fail(ErrorCode::kUnavailable, "out of reach");
  }

 private:
  static inline thread_local ReachLimit* current_ = nullptr;
  const Reach reach_;
  bool was_exceeded_ = false;
};

}  // namespace helium::layer
