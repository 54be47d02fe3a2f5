#include "control/features/backup/cluster_keys.h"

#include <sstream>

#include "common/state/error_codes.h"
#include "control/features/backup/restore_record.h"
#include "control/store/state_files.h"

namespace helium::backup {
namespace {

// The document has the current key, which may be followed by the word "next" or "previous" and that key, or by
// "cleanup".
constexpr const char* kKeyId = "key";

}  // namespace

std::vector<ClusterKey> ClusterKeys::all() const {
  if (previous) return {*previous, current};
  if (next) return {current, *next};
  return {current};
}

std::string ClusterKeys::store_key_text() const {
  WrappingKeys keys;
  for (const ClusterKey& key : all()) keys.push_back(key.wrapping_key());
  return format_wrapping_keys(keys);
}

Result<ClusterKeys> load_cluster_keys(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const auto found, unless_missing(cluster.state().find(kBackupKind, kKeyId)));
  if (!found) return fail(ErrorCode::kNotFound, "the cluster has no key yet", "Run 'helium start', which creates it.");
  std::string current, role, other;
  std::istringstream(found->body) >> current >> role >> other;
  ClusterKeys keys;
  HELIUM_ASSIGN(keys.current, parse_cluster_key(current));
  keys.needs_cleanup = role == "cleanup";
  if (other.empty()) return keys;
  HELIUM_ASSIGN((role == "next" ? keys.next : keys.previous), parse_cluster_key(other));
  return keys;
}

Result<ClusterKey> load_cluster_key(const state::Cluster& cluster) {
  HELIUM_ASSIGN(ClusterKeys keys, load_cluster_keys(cluster));
  return std::move(keys.current);
}

Result<bool> is_cluster_key_rotating(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const std::optional<ClusterKeys> keys, unless_missing(load_cluster_keys(cluster)));
  return keys && keys->is_rotating();
}

Result<bool> ensure_cluster_key(const state::Cluster& cluster) {
  state::RecordStore& records = cluster.state().records();
  for (bool is_new = false;;) {
    HELIUM_ASSIGN(const state::Revision revision, records.revision());
    HELIUM_ASSIGN(const auto keys, unless_missing(load_cluster_keys(cluster)));
    HELIUM_ASSIGN(const auto file, unless_missing(state::load_file(cluster, kStoreKeyFile)));
    if (keys && file) return is_new;
    const Result<state::Revision> committed = records.commit(
        revision, cluster_key_documents(keys.value_or(ClusterKeys{new_cluster_key(cluster.config.cluster_id)})));
    if (!committed && committed.error().code != ErrorCode::kExists) return fail(committed.error());
    is_new = committed && !keys;
  }
}

Status store_cluster_keys(const state::Cluster& cluster, const ClusterKeys& keys) {
  return state::StateFiles(cluster.dir(), cluster.state())
      .store(kStoreKeyFile, keys.store_key_text(),
             [&](state::Document) { return cluster.state().put(cluster_key_documents(keys)); });
}

std::vector<state::Document> cluster_key_documents(const ClusterKeys& keys) {
  std::string text = format_cluster_key(keys.current);
  if (keys.next) text += " next " + format_cluster_key(*keys.next);
  if (keys.previous) text += " previous " + format_cluster_key(*keys.previous);
  if (keys.needs_cleanup) text += " cleanup";
  return {{kBackupKind, kKeyId, "", text}, state::file_document(kStoreKeyFile, keys.store_key_text())};
}

bool is_cluster_key_document(const state::Document& document) {
  return (document.kind == kBackupKind && document.id == kKeyId) ||
         (document.kind == state::kFileKind && document.id == kStoreKeyFile);
}

}  // namespace helium::backup
