// Protects a branch or project that an old control.db lists as deleted although it was recovered since.
//
// A deletion removes all endpoints, and a recovery creates them again. So an endpoint that was registered after the
// deletion shows that control.db was restored from an older copy (docs/concepts/restored-state.md). Thread safe.

#pragma once

#include <sys/stat.h>

#include <algorithm>

#include "common/state/endpoint.h"
#include "control/store/endpoint_records.h"

namespace helium::control {

// Returns true if the branch is listed as deleted and has an endpoint that was registered later. With an invalid
// `timeline_id`, checks the project instead. Fails if control.db cannot be read.
inline Result<bool> was_used_after_deletion(const state::Cluster& cluster, const state::TenantConfig& tenant,
                                            const TimelineId& timeline_id) {
  const state::TimelineConfig* timeline = tenant.find_timeline(timeline_id);
  const auto& deleted = timeline != nullptr ? timeline->branch.deleted : tenant.project.deleted;
  if (!deleted || (timeline != nullptr ? timeline->branch.is_purging : tenant.project.is_purging)) return false;
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, {tenant.id, timeline_id}));
  return std::ranges::any_of(endpoints, [&](const Endpoint& endpoint) {
    struct stat file{};
    const std::filesystem::path path = cluster.endpoint_files(endpoint.name).dir / "endpoint.json";
    // Ignore static endpoints (read-only at a fixed LSN). They stay on a timeline even after a restore has replaced it
    // and marked it as deleted, so they do not show that it was recovered.
    return endpoint.mode != EndpointMode::kStatic && ::stat(path.c_str(), &file) == 0 &&
           file.st_mtim.tv_sec * 1000 + file.st_mtim.tv_nsec / 1'000'000 > deleted.at;
  });
}

}  // namespace helium::control
