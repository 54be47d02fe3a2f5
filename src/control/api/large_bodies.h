// Limits the memory of request bodies that exceed the API's usual 64 kB. Only an authenticated caller may send one, and
// only to the routes whose requests grow with the size of a schema. Thread safe.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "common/base/result.h"
#include "common/base/threads/mutex.h"

namespace helium::api {

inline constexpr uint64_t kLargeBodyBytesMax = 10 << 20;  // For one body, and for all bodies of one owner together.
inline constexpr uint64_t kLargeBodiesBytesMax = 50 << 20;
// The last kLargeBodyBytesMax of the total are only for owners that use at most this much, so that a few owners with
// the largest bodies cannot keep all others out.
inline constexpr uint64_t kSmallShareBytesMax = 1 << 20;

// `pattern` is that of a Route. The handlers of other routes may rely on the usual limit to bound what they store.
bool accepts_large_body(std::string_view method, std::string_view pattern);

class LargeBodyBudget {
 public:
  // Counts the bytes until the result is destroyed, which must happen before this object is destroyed. Never waits.
  // Returns kTooManyRequests if the owner's share or the total is used up.
  Result<std::shared_ptr<void>> reserve(const std::string& owner, uint64_t bytes);

 private:
  void release(const std::string& owner, uint64_t bytes);

  Mutex mutex_;
  std::map<std::string, uint64_t> bytes_by_owner_ GUARDED_BY(mutex_);  // Only owners that have requests.
  uint64_t total_bytes_ GUARDED_BY(mutex_) = 0;
};

}  // namespace helium::api
