#include "control/features/encryption/erasure.h"

#include "common/base/failpoint.h"
#include "control/features/backup/erasure_record.h"
#include "control/features/backup/restore_record.h"
#include "control/features/backup/state_upload.h"
#include "control/features/encryption/key_access.h"
#include "control/features/people/audit_log.h"

namespace helium::encryption {

Status erase_purged_projects(state::Cluster& cluster) {
  HELIUM_ASSIGN(const std::vector<state::Document> requests, cluster.state().list_all(backup::kErasureKind));
  if (requests.empty() || !cluster.config.store_encrypted || backup::is_expiry_paused(cluster)) return {};
  const Result<state::WorkLock> lock = lock_keys(cluster, state::WorkLock::Mode::kShared);
  if (!lock) return {};  // The erasure follows the rotation, rewrite or move.
  HELIUM_ASSIGN(const auto store, open_encrypted_store(cluster));
  std::vector<state::Document> writes;
  for (const state::Document& request : requests) {
    HELIUM_ASSIGN(const TenantId tenant, parse_tenant_id(request.id));
    const Result<state::WorkLock> project_lock = lock_project_keys(cluster, request.id);
    if (!project_lock || std::as_const(cluster.config).find_tenant(tenant) != nullptr) continue;
    HELIUM_TRY(store->keys().erase(request.id));
    hit_failpoint(Failpoint::kControlDiesAt, "after erase");
    // An upload or a rewrite may have ended after the purge.
    std::vector<std::string> remaining;
    for (const char* prefix : {"shards/", "tenants/", "wal/"}) {
      HELIUM_ASSIGN(const std::vector<ObjectInfo> objects, store->list(prefix + request.id));
      for (const ObjectInfo& object : objects) remaining.push_back(object.key);
    }
    HELIUM_TRY(store->remove_many(remaining));
    writes.push_back(people::audit_document(
        {.kind = "change", .action = "erase project keys", .actor = "the control plane", .project = request.id}));
    writes.push_back({request.kind, request.id});
  }
  if (writes.empty()) return {};
  HELIUM_TRY(backup::replace_uploaded_state(cluster));
  return cluster.state().put(writes);
}

}  // namespace helium::encryption
