// Detects code that waits for the network, a child process or another lock while it holds a lock that all projects
// share. One slow daemon would then delay every project.
//
// The check is active only if Failpoint::kCheckBlocking is set, which the integration tests do.

#pragma once

#include <cstdio>
#include <cstdlib>

#include "common/base/failpoint.h"

namespace helium {

// Forbids blocking calls on the current thread while it or a copy of it exists. It must stay on that thread.
class NoBlockingScope {
 public:
  NoBlockingScope() { ++depth_; }
  NoBlockingScope(const NoBlockingScope&) { ++depth_; }
  NoBlockingScope& operator=(const NoBlockingScope&) = default;
  ~NoBlockingScope() { --depth_; }

  static bool is_active() { return depth_ > 0; }

 private:
  static inline thread_local int depth_ = 0;
};

// Aborts the process if the check is active and the thread is in a NoBlockingScope. Call it at the start of a function
// that can block, whether or not it will, so that a test need not make it slow. `what` describes the call.
inline void check_may_block(const char* what) {
  if (!NoBlockingScope::is_active() || !failpoint_is_set(Failpoint::kCheckBlocking)) return;
  std::fprintf(stderr, "bug: %s while holding the cluster lock\n", what);
  std::abort();
}

}  // namespace helium
