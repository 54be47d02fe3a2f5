#include "common/state/release.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>

#include "common/base/failpoint.h"

namespace helium::state {
namespace {

// Raise this number in each feature release (docs/internals/releasing.md).
constexpr uint32_t kOwnClusterVersion = 1;

std::atomic<bool> accepts_newer_clusters = false;

}  // namespace

const Release& own_release() {
  static const Release* const release = [] {
    const auto offset = static_cast<uint32_t>(failpoint_number(Failpoint::kReleaseOffset).value_or(0));
    return new Release{offset == 0 ? HELIUM_VERSION : fmt::format("{}+{}", HELIUM_VERSION, offset),
                       kOwnClusterVersion + offset};
  }();
  return *release;
}

Status check_release_fits(const Release& release, uint32_t cluster_version, const std::string& subject) {
  cluster_version = std::max(cluster_version, 1u);
  if (release.cluster_version < cluster_version && accepts_newer_clusters) return {};
  if (release.cluster_version < cluster_version)
    return fail(
        ErrorCode::kUnsupportedVersion,
        fmt::format("{} runs Helium {}, which is too old: it has the cluster version {}, but the cluster has {}",
                    subject, release.name, release.cluster_version, cluster_version),
        "Install the release that the other nodes run. An upgrade cannot be undone after 'helium cluster "
        "finalize'.");
  if (release.cluster_version - cluster_version > 1)
    return fail(
        ErrorCode::kInvalid,
        fmt::format("{} runs Helium {}, which is too new: it has the cluster version {}, but the cluster has {}",
                    subject, release.name, release.cluster_version, cluster_version),
        "Upgrade by one feature release at a time, and run 'helium cluster finalize' after each.");
  return {};
}

void accept_newer_clusters() { accepts_newer_clusters = true; }

}  // namespace helium::state
