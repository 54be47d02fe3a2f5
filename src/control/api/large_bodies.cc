#include "control/api/large_bodies.h"

#include "common/state/error_codes.h"

namespace helium::api {

bool accepts_large_body(std::string_view method, std::string_view pattern) {
  if (method == "PATCH") return pattern == "B/masking_rules" || pattern == "P/merge_requests/:merge_request";
  return method == "POST" &&
         (pattern == "P/branch_copies" || pattern == "P/branch_anonymized" || pattern == "P/merge_requests");
}

Result<std::shared_ptr<void>> LargeBodyBudget::reserve(const std::string& owner, uint64_t bytes) {
  {
    const MutexLock lock(mutex_);
    const auto used = bytes_by_owner_.find(owner);
    const uint64_t share = (used == bytes_by_owner_.end() ? 0 : used->second) + bytes;
    const uint64_t reserved = share > kSmallShareBytesMax ? kLargeBodyBytesMax : 0;
    if (share > kLargeBodyBytesMax || total_bytes_ + bytes + reserved > kLargeBodiesBytesMax) {
      return fail(kTooManyRequests, "too many large requests are in progress",
                  "Try again when some of them have finished.");
    }
    bytes_by_owner_[owner] += bytes;
    total_bytes_ += bytes;
  }
  return std::shared_ptr<void>(this, [this, owner, bytes](void*) { release(owner, bytes); });
}

void LargeBodyBudget::release(const std::string& owner, uint64_t bytes) {
  const MutexLock lock(mutex_);
  total_bytes_ -= bytes;
  if ((bytes_by_owner_[owner] -= bytes) == 0) bytes_by_owner_.erase(owner);
}

}  // namespace helium::api
