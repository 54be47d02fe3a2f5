// NamedLock is a process-wide lock identified by a name. It serializes threads that perform the same action on one
// object.
#pragma once

#include <set>
#include <string>

#include "common/base/threads/blocking_check.h"
#include "common/base/threads/mutex.h"
#include "common/io/net.h"

namespace helium::control {

// Holds the named lock until it is destroyed. Converts to false if the lock could not be acquired within the timeout.
class NamedLock {
 public:
  NamedLock(std::string name, Timeout timeout) : name_(std::move(name)) {
    if (timeout > Timeout(0)) check_may_block("waited for another lock");
    MutexLock lock(mutex_);
    owns_lock_ =
        released_.wait_for(lock, timeout, [this]() REQUIRES(mutex_) { return locked_names_.insert(name_).second; });
  }
  NamedLock(const NamedLock&) = delete;
  ~NamedLock() {
    const MutexLock lock(mutex_);
    if (owns_lock_) locked_names_.erase(name_);
    released_.notify_all();
  }
  static bool is_held(const std::string& name) {
    const MutexLock lock(mutex_);
    return locked_names_.contains(name);
  }
  explicit operator bool() const { return owns_lock_; }

 private:
  static inline Mutex mutex_;
  static inline CondVar released_;
  static inline std::set<std::string> locked_names_ GUARDED_BY(mutex_);
  const std::string name_;
  bool owns_lock_;
};

}  // namespace helium::control
