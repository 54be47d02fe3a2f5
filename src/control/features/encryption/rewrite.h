// Encrypts the objects of a project or of the cluster with their newest key, while the daemons go on using them.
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

struct RewriteHost {
  // Gets the numbers of examined and of all objects. Its error stops the work.
  std::function<Status(size_t, size_t)> progress;
  // Returns the ids of the owner's timelines that the state has at this moment, except those that are being purged.
  std::function<Result<std::set<std::string>>()> live_timelines;
};

// Rewrites the objects of `owner` that have an older key, and removes those of timelines that were purged meanwhile. If
// the newest key is at least kOldKeyRetention old at `now`, it then retires the older keys. For kClusterKeyOwner, it
// does nothing before that time. After any error, including kCorrupt for a damaged object, no key is retired. It
// blocks, and can be repeated.
Result<RewriteResult> rewrite_objects(EncryptedStore& store, const std::string& owner,
                                      std::chrono::system_clock::time_point now, const RewriteHost& host);

}  // namespace helium::encryption
