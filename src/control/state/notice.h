// WaitNotice prints "Waiting for WHAT ..." once if it still exists after one second. Keep one in scope during a slow
// call. It prints nothing to a log, or if its thread already has a WaitNotice, since the outer one describes the
// work better.

#pragma once

#include <string>
#include <thread>

#include "common/base/threads/mutex.h"

namespace helium::state {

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
