// Stores the cluster key in control.db, together with the other key of a rotation, and derives kStoreKeyFile from them.
// The functions block and are thread safe. They return the errors of the state.
#pragma once

#include <optional>

#include "control/features/backup/cluster_key.h"
#include "control/store/cluster.h"

namespace helium::backup {

struct ClusterKeys {
  ClusterKey current;  // It encrypts the uploaded state.
  // A rotation first has `next`. When the operator has saved that key, it has `previous` until the state is uploaded.
  std::optional<ClusterKey> next{}, previous{};
  bool needs_cleanup = false;  // True from then on, until the store has nothing that the previous key decrypts.

  bool is_rotating() const { return next || previous || needs_cleanup; }
  // Returns the keys that the nodes must accept, the oldest first.
  std::vector<ClusterKey> all() const;
  // Returns the content of kStoreKeyFile.
  std::string store_key_text() const;
};

// Both return kNotFound if the cluster has no key yet.
Result<ClusterKeys> load_cluster_keys(const state::Cluster& cluster);
Result<ClusterKey> load_cluster_key(const state::Cluster& cluster);
Result<bool> is_cluster_key_rotating(const state::Cluster& cluster);

// Creates the key if the cluster has none, and returns true in that case. The cluster must have its id.
Result<bool> ensure_cluster_key(const state::Cluster& cluster);
// Commits the keys, and then writes this machine's kStoreKeyFile. The caller must exclude other writers.
Status store_cluster_keys(const state::Cluster& cluster, const ClusterKeys& keys);

// These documents are never uploaded, because one key of a rotation would otherwise reveal the other. A restore creates
// them from the key that it was given.
std::vector<state::Document> cluster_key_documents(const ClusterKeys& keys);
bool is_cluster_key_document(const state::Document& document);

}  // namespace helium::backup
