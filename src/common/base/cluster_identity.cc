#include "common/base/cluster_identity.h"

#include <fcntl.h>
#include <unistd.h>

#include <filesystem>

#include "common/base/root_hooks.h"
#include "common/base/text/percent_encoding.h"

namespace helium {
namespace {

ClusterIdentity& identity_of_this_process() {
  static ClusterIdentity identity;
  return identity;
}

// Returns the content of the file that identifies a node (common/auth/node_identity.h), or an empty string. A peer
// names `dir` before it is authenticated, so the path may be a directory, a FIFO or an endless device.
std::string node_identity_in(const std::string& dir) {
  const std::string path = dir + "/keys/node";
  std::error_code error;
  if (!std::filesystem::is_regular_file(path, error)) return "";
  const int file = ::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
  if (file < 0) return "";
  std::string content(1024, '\0');
  const ssize_t size = ::pread(file, content.data(), content.size(), 0);
  ::close(file);
  content.resize(size > 0 ? static_cast<size_t>(size) : 0);
  return content;
}

bool is_different_dir(const std::string& local, const std::string& peer) {
  if (local == peer || local.empty() || peer.empty()) return false;
  if (is_cluster_copy_as_root != nullptr) return is_cluster_copy_as_root(peer);
  // Report the directories as different only if this process can access both. An inaccessible path might be another
  // name for the same directory.
  std::error_code error;
  for (const std::string& dir : {local, peer}) {
    if (!std::filesystem::exists(dir, error) || error) return false;
  }
  const bool is_same = std::filesystem::equivalent(local, peer, error);
  if (error || is_same) return false;
  // The peer of a node may be on another machine, and its path may name an unrelated directory on this one.
  const std::string node = node_identity_in(local);
  return node.empty() || node == node_identity_in(peer);
}

std::string describe_cluster(const ClusterIdentity& cluster) {
  return "cluster " + cluster.id + " in '" + cluster.dir + "'";
}

}  // namespace

const ClusterIdentity& own_cluster() { return identity_of_this_process(); }
void set_own_cluster(ClusterIdentity identity) {
  if (own_cluster() != identity) identity_of_this_process() = std::move(identity);
}

Status check_same_cluster(const ClusterIdentity& local, const ClusterIdentity& peer,
                          std::string_view local_description) {
  if (!local.is_known() || !peer.is_known()) return {};
  if (local.id == peer.id && !is_different_dir(local.dir, peer.dir)) return {};
  return fail(
      ErrorCode::kInvalid,
      std::string(local_description) + " belongs to " + describe_cluster(local) + ", not to " + describe_cluster(peer),
      "The two clusters use the same ports. Stop one of them, or change its ports.");
}

std::string encode_dir(std::string_view dir) { return percent_encode(dir, R"(!"#$&'()*+,-./:;<=>?@[\]^_`{|}~)"); }

std::string decode_dir(std::string_view text) { return percent_decode(text).value_or(std::string(text)); }

}  // namespace helium
