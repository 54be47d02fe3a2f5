#include "control/features/encryption/rewrite.h"

#include <atomic>

#include "common/base/threads/for_each.h"
#include "control/features/encryption/key_access.h"

namespace helium::encryption {

Result<RewriteResult> rewrite_project(EncryptedStore& store, const std::string& tenant,
                                      std::chrono::system_clock::time_point now,
                                      const std::function<Status(size_t, size_t)>& progress) {
  constexpr size_t kBatch = 4 * kConcurrentRequests;
  HELIUM_ASSIGN(const DataKey newest, store.keys().current(tenant));
  const uint64_t version = data_key_version(newest.id);
  HELIUM_ASSIGN(const ListedKeys listed, store.keys().list(tenant));
  if (listed.wrappings.empty() || data_key_version(listed.wrappings.begin()->first) == version) return RewriteResult();
  HELIUM_ASSIGN(const std::vector<std::string> names, store.keys().list_objects_of(tenant));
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
        status.error().hint = "Run 'helium cluster scrub', and then 'helium store rewrite'.";
      return status;
    }));
    HELIUM_TRY(progress(done += count, names.size()));
  }
  const bool is_too_early = now - newest.created_at < kOldKeyRetention;
  if (!is_too_early) HELIUM_TRY(store.keys().retire_before(tenant, version));
  return RewriteResult{rewritten, is_too_early};
}

}  // namespace helium::encryption
