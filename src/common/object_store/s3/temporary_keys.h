// TemporaryKeys fetches the keys of a role, caches them, and replaces them before they expire. The role is either that
// of the machine, from the instance metadata service, or one that a web identity token may assume.
//
// The class is thread safe and has no threads of its own. One caller at a time fetches new keys, while the others go on
// with the cached ones. If a refresh fails, the cached keys stay in use until they expire. Errors never contain a key
// or a token.
//
// Source: Amazon EC2 User Guide, "Use the Instance Metadata Service" (version 2); AWS Security Token Service API
// Reference, AssumeRoleWithWebIdentity.

#pragma once

#include <atomic>
#include <chrono>
#include <optional>

#include "common/base/threads/mutex.h"
#include "common/object_store/s3/s3_config.h"

namespace helium::s3 {

// Returns the URL of the token service for `role`. Amazon has a separate host in each region. Other S3 servers, such as
// Ceph's gateway, serve it at their own endpoint.
std::string token_service_endpoint(const Role& role, const Bucket& bucket);

class TemporaryKeys {
 public:
  using Clock = std::chrono::steady_clock;

  // `refresh_pause` is the shortest time between two fetches while there are cached keys. `canceled` ends a fetch with
  // kCanceled. It and `bucket` must outlive the object.
  TemporaryKeys(const Bucket& bucket, std::string ca_file, Clock::duration refresh_pause,
                const std::atomic<bool>& canceled)
      : bucket_(bucket), ca_file_(std::move(ca_file)), refresh_pause_(refresh_pause), canceled_(canceled) {}

  // Returns keys for `role`. If there are no usable cached keys, it returns kUnavailable when the service does not
  // respond before `deadline`, and kIo when the service refuses.
  Result<Keys> get(const Role& role, Clock::time_point deadline);
  // Records that the S3 server has refused `keys`. Returns true if the next get() may return other keys.
  bool report_refusal(const Keys& keys);

 private:
  struct Cached {
    Role role;
    Keys keys;
    Clock::time_point fetched_at, refresh_at, expires_at;
  };

  const Bucket& bucket_;
  const std::string ca_file_;
  const Clock::duration refresh_pause_;
  const std::atomic<bool>& canceled_;
  Mutex mutex_;
  CondVar fetch_ended_;
  bool is_fetching_ GUARDED_BY(mutex_) = false;
  std::optional<Cached> cached_ GUARDED_BY(mutex_);
};

}  // namespace helium::s3
