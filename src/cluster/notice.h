// Says "Waiting for … ..." once, if what follows takes longer than a second. Lives as long as the wait.
// It is silent within another one of its thread, which knows better what is going on; and in a daemon, which nobody watches.

#pragma once

#include <condition_variable>
#include <mutex>
#include <string>
#include <thread>

namespace helium::cluster {

class Notice {
 public:
  explicit Notice(std::string what);
  ~Notice();
  Notice(const Notice&) = delete;
  Notice& operator=(const Notice&) = delete;

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  bool is_over_ = false;
  std::thread thread_;
};

}  // namespace helium::cluster
