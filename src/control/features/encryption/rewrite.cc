#include "control/features/encryption/rewrite.h"

#include <atomic>

#include "common/base/threads/for_each.h"
#include "control/features/encryption/key_access.h"

namespace helium::encryption {
namespace {

// Returns the number of objects that had a key with a lower version.
Result<uint64_t> rewrite_older_than(uint64_t version, EncryptedStore& store, const std::string& owner,
                                    const RewriteHost& host) {
  constexpr size_t kBatch = 4 * kConcurrentRequests;
  HELIUM_ASSIGN(const std::vector<std::string> names, store.keys().list_objects_of(owner));
  std::atomic<uint64_t> rewritten = 0;
  const auto rewrite_if_old = [&](const std::string& name) -> Status {
    HELIUM_ASSIGN(const uint64_t id, store.key_id_of(name));
    if (data_key_version(id) >= version) return {};
    HELIUM_TRY(store.rewrite(name));
    ++rewritten;
    return {};
  };
  for (size_t done = 0; done < names.size();) {
    const size_t count = std::min(kBatch, names.size() - done);
    HELIUM_TRY(for_each_concurrently(count, kConcurrentRequests, [&](size_t i) -> Status {
      Status status = rewrite_if_old(names[done + i]);
      if (status || status.error().code == ErrorCode::kNotFound) return {};  // Its owner may have removed it.
      if (status.error().code == ErrorCode::kCorrupt)
        status.error().hint =
            "Run 'helium cluster scrub', and then 'helium store rewrite'. If the scrub neither repairs "
            "nor reports the object, no restore needs it, so move it out of the store.";
      return status;
    }));
    HELIUM_TRY(host.progress(done += count, names.size()));
  }
  return rewritten.load();
}

// A purge writes its tombstone before it lists what to remove. If it has missed a rewritten object, the tombstone is
// therefore visible here. docs/formats/object_store.md describes the names.
Status remove_purged_timelines(EncryptedStore& store, const std::string& tenant, const RewriteHost& host) {
  constexpr std::string_view kIndexDir = "/index/", kTombstoneSuffix = "-ffffffffffffffff";
  HELIUM_ASSIGN(const std::vector<std::string> listed, store.keys().list_objects_of(tenant));
  HELIUM_ASSIGN(const std::set<std::string> live, host.live_timelines());
  const std::set<std::string> names(listed.begin(), listed.end());
  for (const std::string& tombstone : names) {
    if (!tombstone.contains(kIndexDir) || !tombstone.ends_with(kTombstoneSuffix)) continue;
    const std::string shard = tombstone.substr(0, tombstone.find(kIndexDir));
    const std::string indexes = tombstone.substr(0, tombstone.rfind('/'));
    const std::string timeline = indexes.substr(indexes.rfind('/') + 1);
    // The tombstone of a pageserver that had lost the tenant does not count, and a later index overrides it.
    const auto next = names.upper_bound(tombstone);
    if (live.contains(timeline) || (next != names.end() && next->starts_with(indexes))) continue;
    std::vector<std::string> purged;
    for (const std::string& dir : {indexes, shard + "/layers/" + timeline, "wal/" + tenant + "/" + timeline}) {
      for (auto name = names.lower_bound(dir + "/"); name != names.end() && name->starts_with(dir + "/"); ++name) {
        if (*name != tombstone) purged.push_back(*name);
      }
    }
    if (purged.empty()) continue;
    HELIUM_TRY(store.get(tombstone));  // A forged name must not cause a removal.
    HELIUM_TRY(store.remove_many(purged));
  }
  return {};
}

}  // namespace

Result<RewriteResult> rewrite_objects(EncryptedStore& store, const std::string& owner,
                                      std::chrono::system_clock::time_point now, const RewriteHost& host) {
  HELIUM_ASSIGN(const DataKey newest, store.keys().current(owner));
  const uint64_t version = data_key_version(newest.id);
  HELIUM_ASSIGN(const ListedKeys listed, store.keys().list(owner));
  if (listed.wrappings.empty() || data_key_version(listed.wrappings.begin()->first) == version) return RewriteResult();
  const bool is_cluster = owner == kClusterKeyOwner, is_too_early = now - newest.created_at < kOldKeyRetention;
  // After the wait, the markers and charts that are in use have the new key, so the rewrite does not touch them.
  if (is_cluster && is_too_early) return RewriteResult{0, true};
  const Result<uint64_t> rewritten = rewrite_older_than(version, store, owner, host);
  if (!is_cluster) HELIUM_TRY(remove_purged_timelines(store, owner, host));
  if (!rewritten) return fail(rewritten.error());
  if (!is_too_early) HELIUM_TRY(store.keys().retire_before(owner, version));
  return RewriteResult{*rewritten, is_too_early};
}

}  // namespace helium::encryption
