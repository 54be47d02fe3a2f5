// What the parts of a logical follower share. The thread that applies changes uses it, unless a comment says otherwise.

#pragma once

#include <atomic>
#include <chrono>
#include <set>
#include "follower/base/exchange.h"
#include "follower/logical/stream.h"
#include "follower/logical/target.h"

namespace helium::follower::logical {

using Clock = std::chrono::steady_clock;

struct Context {
  Exchange& exchange;
  const Parameters admin;
  wire::SourceOrder order{};
  SessionPointer source{};  // It is never in a transaction.
  SessionPointer target{};
  TargetState state{};                // As last committed.
  std::set<uint32_t> copied_first{};  // These tables have changed during an earlier attempt to copy them.

  // The thread that watches the source uses these too.
  Stream stream{};
  std::atomic<bool> must_disconnect{false};  // An open connection would block the source's commits or its shutdown.
  std::atomic<int64_t> reader_pid{0};        // The backend that reads a snapshot, or 0.
};

}  // namespace helium::follower::logical
