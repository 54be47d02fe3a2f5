// Identifies the cluster that a process belongs to. Two clusters on one machine may end up using the same ports, and a
// process of one cluster must not serve requests from the other.
//
// The control plane generates an id during `helium init` and passes it to every process, together with the cluster's
// directory. Each process sends both in every HTTP request and response, and in the handshakes of the page service, the
// WAL service and the broker. A peer without a cluster identity (such as psql or curl) is
// compatible with every cluster.
//
// Set the identity once, at the start of main(). After that, any thread may read it.

#pragma once

#include <string>
#include <string_view>

#include "common/base/result.h"

namespace helium {

struct ClusterIdentity {
  std::string id;  // 32 hex digits, or empty if the cluster is unknown.
  // The cluster's directory. It appears in messages and distinguishes a copied cluster from its original.
  std::string dir;
  bool is_known() const { return !id.empty(); }
  friend bool operator==(const ClusterIdentity&, const ClusterIdentity&) = default;
};

const ClusterIdentity& own_cluster();
void set_own_cluster(ClusterIdentity identity);

// The names under which the identity is sent in HTTP headers, startup parameters and gRPC metadata.
inline constexpr const char* kClusterIdName = "helium-cluster";
inline constexpr const char* kClusterDirName = "helium-cluster-folder";

// Returns kInvalid, with a message that names both clusters, if `peer` is a different cluster from `local`.
// `local_description` describes the local process in that message, for example "this pageserver". Identities with the
// same id count as different clusters (an original and its copy) if both directories exist and are not the same
// directory.
Status check_same_cluster(const ClusterIdentity& local, const ClusterIdentity& peer,
                          std::string_view local_description);

// Encodes a directory path for use in a header. Spaces, '%' and all bytes other than printable ASCII become %XX.
std::string encode_dir(std::string_view dir);
std::string decode_dir(std::string_view text);

}  // namespace helium
