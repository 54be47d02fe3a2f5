// Turn is a process-wide lock identified by a name. It serializes threads that perform the same action on one object.
#pragma once

#include <set>
#include <string>

#include "common/base/threads/mutex.h"
#include "common/io/net.h"

namespace helium::control {

// Holds the named lock until it is destroyed. Converts to false if the lock could not be acquired within the timeout.
class Turn {
 public:
  Turn(std::string name, Timeout patience) : name_(std::move(name)) {
    MutexLock lock(mutex_);
    is_ours_ = ended_.wait_for(lock, patience, [this]() REQUIRES(mutex_) { return taken_.insert(name_).second; });
  }
  Turn(const Turn&) = delete;
  ~Turn() {
    const MutexLock lock(mutex_);
    if (is_ours_) taken_.erase(name_);
    ended_.notify_all();
  }
  explicit operator bool() const { return is_ours_; }

 private:
  static inline Mutex mutex_;
  static inline CondVar ended_;
  static inline std::set<std::string> taken_ GUARDED_BY(mutex_);
  const std::string name_;
  bool is_ours_;
};

}  // namespace helium::control
