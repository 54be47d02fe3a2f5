// RequestShares limits how many of a server's request threads one owner, such as a project, may occupy. Thread safe.
//
// While fewer than half of the threads are in use, an owner may have `per_owner` requests in progress. After that it
// may have only two, so several owners together cannot occupy all threads either.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "common/base/result.h"
#include "common/base/threads/mutex.h"

namespace helium::control {

class RequestShares {
 public:
  RequestShares(size_t threads, size_t per_owner) : threads_(threads), per_owner_(per_owner) {}

  // Counts a request until the result is destroyed, which must happen before this object is destroyed. Never waits.
  // Returns kTooManyRequests if the owner's share is used up.
  using Slot = std::shared_ptr<void>;
  Result<Slot> acquire(const std::string& owner);

 private:
  void release(const std::string& owner);

  const size_t threads_, per_owner_;
  Mutex mutex_;
  std::map<std::string, size_t> in_progress_ GUARDED_BY(mutex_);  // Only owners that have requests.
  size_t total_ GUARDED_BY(mutex_) = 0;
};

}  // namespace helium::control
