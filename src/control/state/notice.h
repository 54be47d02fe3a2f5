// Notice prints "Waiting for WHAT ..." once if it still exists after one second. Keep one in scope during a slow call.
// It prints nothing in a daemon, or if its thread already has a Notice, since the outer one describes the work better.

#pragma once

#include <string>
#include <thread>

#include "common/base/threads/mutex.h"

namespace helium::cluster {

class Notice {
 public:
  explicit Notice(std::string what);
  ~Notice();
  Notice(const Notice&) = delete;
  Notice& operator=(const Notice&) = delete;

 private:
  Mutex mutex_;
  CondVar changed_;
  bool is_over_ GUARDED_BY(mutex_) = false;
  std::thread thread_;
};

}  // namespace helium::cluster
