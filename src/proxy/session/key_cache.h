// KeyCache remembers the SCRAM keys of correct cleartext passwords for five minutes, because hashing a password takes
// longer than a short query, and SQL over HTTP sends the password with every request.
//
// An entry is found by a keyed hash of the password and the role's current verifier, so a changed password takes effect
// immediately. Safe from any thread.

#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <string_view>

#include "common/auth/random.h"
#include "common/auth/scram.h"
#include "common/base/threads/mutex.h"

namespace helium::proxy {

class KeyCache {
 public:
  using Time = std::chrono::steady_clock::time_point;

  std::optional<auth::ScramKey> find(Time now, const auth::ScramVerifier& verifier, std::string_view password) {
    const Sha256::Digest id = id_of(verifier, password);
    const MutexLock lock(mutex_);
    if (now >= expires_at_) keys_.clear();
    const auto found = keys_.find(id);
    return found == keys_.end() ? std::nullopt : std::optional(found->second);
  }

  void add(Time now, const auth::ScramVerifier& verifier, std::string_view password, const auth::ScramKey& key) {
    const Sha256::Digest id = id_of(verifier, password);
    const MutexLock lock(mutex_);
    if (keys_.size() >= kEntriesMax) keys_.clear();
    if (keys_.empty()) expires_at_ = now + std::chrono::minutes(5);
    keys_[id] = key;
  }

 private:
  static constexpr size_t kEntriesMax = 10'000;

  Sha256::Digest id_of(const auth::ScramVerifier& verifier, std::string_view password) const {
    return hmac_sha256(secret_, {verifier.stored_key, as_bytes(password)});
  }

  const Bytes secret_ = auth::random_bytes(32);
  Mutex mutex_;
  std::map<Sha256::Digest, auth::ScramKey> keys_ GUARDED_BY(mutex_);
  Time expires_at_ GUARDED_BY(mutex_);  // when all entries are removed
};

}  // namespace helium::proxy
