#include "common/base/cluster_identity.h"

#include <filesystem>

#include "common/base/text/percent_encoding.h"

namespace helium {
namespace {

ClusterIdentity& identity_of_this_process() {
  static ClusterIdentity identity;
  return identity;
}

bool is_elsewhere(const std::string& ours, const std::string& theirs) {
  if (ours == theirs || ours.empty() || theirs.empty()) return false;
  // A directory that this process cannot see may be the same directory under another name.
  std::error_code error;
  for (const std::string& folder : {ours, theirs}) {
    if (!std::filesystem::exists(folder, error) || error) return false;
  }
  const bool is_same = std::filesystem::equivalent(ours, theirs, error);
  return !error && !is_same;
}

std::string describe_cluster(const ClusterIdentity& cluster) {
  return "cluster " + cluster.id + " in '" + cluster.folder + "'";
}

}  // namespace

const ClusterIdentity& own_cluster() { return identity_of_this_process(); }
void set_own_cluster(ClusterIdentity identity) {
  if (own_cluster() != identity) identity_of_this_process() = std::move(identity);
}

Status check_same_cluster(const ClusterIdentity& ours, const ClusterIdentity& theirs, std::string_view ours_is) {
  if (!ours.is_known() || !theirs.is_known()) return {};
  if (ours.id == theirs.id && !is_elsewhere(ours.folder, theirs.folder)) return {};
  return fail(ErrorCode::kInvalid, std::string(ours_is) + " belongs to " + describe_cluster(ours) + ", not to " +
                                       describe_cluster(theirs),
              "The two clusters use the same ports. Stop one of them, or change its ports.");
}

std::string encode_folder(std::string_view folder) {
  return percent_encode(folder, R"(!"#$&'()*+,-./:;<=>?@[\]^_`{|}~)");
}

std::string decode_folder(std::string_view text) { return percent_decode(text).value_or(std::string(text)); }

}  // namespace helium
