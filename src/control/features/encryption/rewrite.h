// Encrypts a project's objects with its newest key, while its daemons go on using them.
#pragma once

#include <chrono>

#include "common/object_store/encryption/encrypted_store.h"

namespace helium::encryption {

// A put that began before a rotation has ended after this time, or its writer repeats it with the new key.
inline constexpr std::chrono::hours kOldKeyRetention{1};
static_assert(kOldKeyRetention > 2 * EncryptedStore::kSlowPut);

struct RewriteResult {
  uint64_t rewritten_objects = 0;
  bool has_old_keys = false;  // True if it was too early to retire them.
};

// Rewrites the objects that have an older key. If the newest key is at least kOldKeyRetention old at `now`, it then
// removes the older keys. `progress` gets the numbers of examined and of all objects, and its error stops the work.
// After any error, including kCorrupt for a damaged object, no key is removed. It blocks, and can be repeated.
Result<RewriteResult> rewrite_project(EncryptedStore& store, const std::string& tenant,
                                      std::chrono::system_clock::time_point now,
                                      const std::function<Status(size_t, size_t)>& progress);

}  // namespace helium::encryption
