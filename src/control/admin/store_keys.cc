// Implements `helium cluster rotate-key`, and `helium store keys`, `rotate-key` and `rewrite`.

#include "common/base/failpoint.h"
#include "common/base/output.h"
#include "common/state/notice.h"
#include "common/state/table.h"
#include "control/admin/commands.h"
#include "control/clients/timelines.h"
#include "control/features/backup/cluster_keys.h"
#include "control/features/backup/erasure_record.h"
#include "control/features/encryption/cluster_key_rotation.h"
#include "control/features/encryption/key_access.h"
#include "control/features/encryption/rewrite.h"
#include "control/features/people/audit_log.h"

namespace helium::admin {
namespace {

// The old cluster key would decrypt a new data key too.
Status check_no_cluster_key_rotation(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const bool is_rotating, backup::is_cluster_key_rotating(cluster));
  if (!is_rotating) return {};
  return fail(ErrorCode::kInvalid, "the cluster key is being rotated",
              "Run 'helium cluster rotate-key --finish FILE' first.");
}

// Calls `work` with the store, and with the tenant id and the label of each selected project.
Status for_each_encrypted_project(
    state::Cluster& cluster, const std::string& project,
    const std::function<Status(EncryptedStore&, const std::string&, const std::string&)>& work) {
  HELIUM_ASSIGN(const state::WorkLock lock, encryption::lock_keys(cluster, state::WorkLock::Mode::kShared));
  HELIUM_ASSIGN(const auto store, encryption::open_encrypted_store(cluster));
  HELIUM_TRY(check_no_cluster_key_rotation(cluster));
  std::vector<TenantId> tenants;
  if (project.empty()) {
    for (const state::TenantConfig& tenant : cluster.config.tenants) tenants.push_back(tenant.id);
  } else {
    HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, project));
    tenants.push_back(tenant->id);
  }
  for (const TenantId& id : tenants) {
    HELIUM_TRY(state::check_not_interrupted());
    HELIUM_ASSIGN(const state::WorkLock project_lock, encryption::lock_project_keys(cluster, to_string(id)));
    HELIUM_TRY(cluster.refresh());
    if (std::as_const(cluster.config).find_tenant(id) == nullptr) continue;  // It has been purged.
    HELIUM_TRY(work(*store, to_string(id), clients::project_label(cluster.config, id)));
    hit_cli_failpoint();
  }
  return {};
}

Result<std::set<std::string>> live_timeline_ids(state::Cluster& cluster, const std::string& tenant_id) {
  HELIUM_ASSIGN(const TenantId id, parse_tenant_id(tenant_id));
  HELIUM_TRY(cluster.refresh());
  std::set<std::string> ids;
  const state::TenantConfig* tenant = std::as_const(cluster.config).find_tenant(id);
  if (tenant == nullptr) return ids;
  for (const state::TimelineConfig& timeline : tenant->timelines) {
    if (!timeline.branch.is_purging) ids.insert(to_string(timeline.id));
  }
  return ids;
}

}  // namespace

Status begin_key_rotation(state::Cluster& cluster) {
  HELIUM_TRY(encryption::begin_cluster_key_rotation(cluster));
  print_line(
      "A new cluster key is ready. Run 'helium cluster key --new > FILE', store that file on another machine, and "
      "then run\n'helium cluster rotate-key --finish FILE'. Keep the old key until that has succeeded.");
  return {};
}

Status finish_key_rotation(state::Cluster& cluster, const std::string& cluster_id, uint64_t saved_id) {
  if (cluster_id != cluster.config.cluster_id)
    return fail(ErrorCode::kInvalid, "the file has the key of another cluster");
  HELIUM_TRY(encryption::finish_cluster_key_rotation(cluster, saved_id));
  print_line(
      "Only the key in this file restores the cluster now. Older copies of the object store still need their old key.");
  if (cluster.config.store_encrypted)
    print_line("If the old key was exposed, so are all data keys. Then also run 'helium store rotate-key --rewrite'.");
  return {};
}

Status rotate_project_keys(state::Cluster& cluster, const std::string& project, bool rewrites) {
  HELIUM_TRY(for_each_encrypted_project(
      cluster, project, [&](EncryptedStore& store, const std::string& tenant, const std::string& label) -> Status {
        HELIUM_ASSIGN(const DataKey key, store.keys().add(tenant));
        print_line("Project {}: new objects use key version {}", label, data_key_version(key.id));
        return people::append_audit_entry(cluster,
                                          people::command_entry("helium store rotate-key", {{"tenant", tenant}}));
      }));
  return rewrites ? rewrite_store(cluster, project) : Status();
}

Status rewrite_store(state::Cluster& cluster, const std::string& project) {
  bool has_old_keys = false;
  const auto rewrite = [&](EncryptedStore& store, const std::string& owner, const std::string& label) -> Status {
    const std::string title = owner == kClusterKeyOwner ? label : "Project " + label;
    auto printed_at = std::chrono::steady_clock::now();
    const auto progress = [&](size_t done, size_t all) {
      hit_cli_failpoint();
      if (std::chrono::steady_clock::now() - printed_at > std::chrono::seconds(2)) {
        printed_at = std::chrono::steady_clock::now();
        print_progress("{}: {} of {} objects are done ...", title, done, all);
      }
      return state::check_not_interrupted();
    };
    const encryption::RewriteHost host{progress, [&] { return live_timeline_ids(cluster, owner); }};
    HELIUM_ASSIGN(const auto result, encryption::rewrite_objects(store, owner, std::chrono::system_clock::now(), host));
    print_line("{}: rewritten objects: {}{}", title, result.rewritten_objects,
               result.has_old_keys ? "" : ", no older key is in use");
    has_old_keys |= result.has_old_keys;
    return {};
  };
  HELIUM_TRY(for_each_encrypted_project(cluster, project, rewrite));
  if (project.empty()) {
    // The lock delays erasures, because the rewrite could bring back a state that they remove.
    HELIUM_ASSIGN(const state::WorkLock lock, encryption::lock_keys(cluster, state::WorkLock::Mode::kExclusive));
    HELIUM_TRY(check_no_cluster_key_rotation(cluster));
    HELIUM_ASSIGN(const auto store, encryption::open_encrypted_store(cluster));
    HELIUM_TRY(rewrite(*store, kClusterKeyOwner, "Cluster"));
  }
  if (has_old_keys)
    print_line(
        "Uploads that began earlier may still use the older keys. To retire those, run 'helium store rewrite' an hour "
        "after the rotation.");
  return {};
}

Status list_store_keys(state::Cluster& cluster, bool as_json) {
  HELIUM_ASSIGN(const auto store, encryption::open_encrypted_store(cluster));
  HELIUM_ASSIGN(const backup::ClusterKeys keys, backup::load_cluster_keys(cluster));
  HELIUM_ASSIGN(const std::vector<state::Document> pending, cluster.state().list_all(backup::kErasureKind));
  HELIUM_ASSIGN(auto owners, store->keys().list_owners());
  size_t recently_erased = 0;
  for (const backup::ClusterKey& key : keys.all()) {
    const uint64_t id = key.wrapping_key().id;
    for (const auto& [owner, listed] : owners) recently_erased += listed.erased_under == id;
  }
  json projects = json::array();
  std::vector<std::vector<std::string>> rows;
  for (const state::TenantConfig& tenant : cluster.config.tenants) {
    std::set<uint64_t> versions;
    for (const auto& [id, wrappings] : owners[to_string(tenant.id)].wrappings) versions.insert(data_key_version(id));
    rows.push_back({clients::project_label(cluster.config, tenant.id), to_string(tenant.id),
                    versions.empty() ? "none" : fmt::format("{}", fmt::join(versions, ", "))});
    projects.push_back({{"tenant_id", to_string(tenant.id)}, {"key_versions", versions}});
  }
  const bool is_rotating = keys.is_rotating();
  if (as_json) {
    print_line("{}", json{{"projects", projects},
                          {"cluster_key_is_rotating", is_rotating},
                          {"pending_erasures", pending.size()},
                          {"erased_since_cluster_key_rotation", recently_erased}}
                         .dump(2));
    return {};
  }
  print_line("{}", state::format_table({"PROJECT", "TENANT", "KEY VERSIONS"}, rows));
  if (is_rotating) print_line("The rotation of the cluster key needs 'helium cluster rotate-key --finish FILE'.");
  if (!pending.empty()) print_line("Purged projects whose keys are not erased yet: {}", pending.size());
  if (recently_erased > 0)
    print_line(
        "Projects erased under the current cluster key: {}. Older copies and versions of the store still have them. To make "
        "those unreadable, run 'helium cluster rotate-key' and destroy the old key. Also delete any store or copy "
        "from before encryption.",
        recently_erased);
  return {};
}

}  // namespace helium::admin
