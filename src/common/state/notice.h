// WaitNotice prints "Waiting for WHAT ..." once if it still exists after one second. Keep one in scope during a slow
// call. It prints nothing to a log, or if its thread already has a WaitNotice, since the outer one describes the
// work better.

#pragma once

#include <atomic>
#include <string>
#include <thread>

#include "common/base/result.h"
#include "common/base/threads/mutex.h"

namespace helium::state {

// It is set on the thread of a command, and its value becomes true when the user interrupts that command.
inline thread_local const std::atomic<bool>* interruption = nullptr;

// Long loops call this, and so does a plan. Errors: kCanceled.
inline Status check_not_interrupted() {
  if (interruption == nullptr || !*interruption) return {};
  return fail(ErrorCode::kCanceled, "the command was interrupted",
              "The steps that it has finished stay in effect, so look at the result before you repeat it.");
}

class WaitNotice {
 public:
  explicit WaitNotice(std::string what);
  ~WaitNotice();
  WaitNotice(const WaitNotice&) = delete;
  WaitNotice& operator=(const WaitNotice&) = delete;

 private:
  Mutex mutex_;
  CondVar changed_;
  bool is_done_ GUARDED_BY(mutex_) = false;
  std::thread thread_;
};

}  // namespace helium::state
