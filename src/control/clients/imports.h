// The control plane's side of the pageserver's imports (pageserver/tenant/imports.h), for `helium timeline import` and
// for major version upgrades.
//
// An import is staged in the cluster's directory imports/TENANT-TIMELINE, which the pageserver cannot change. The
// process that works on it keeps that directory locked, so an unlocked one is abandoned. The functions block. Any
// thread may call them with its own Cluster.
//
// If the tenant's pageserver is on another node, store_import() sends the files there.
#pragma once

#include <filesystem>
#include <functional>

#include "common/io/fd.h"
#include "common/state/work_lock.h"
#include "control/store/cluster.h"

namespace helium::clients {

struct ImportDir {
  TenantTimelineId id;
  std::filesystem::path path;
  Fd lock;
};

std::filesystem::path imports_dir(const state::Cluster& cluster);
std::filesystem::path import_dir_path(const state::Cluster& cluster, const TenantTimelineId& id);

// Locks an import directory. Fails if its process is still working on it. The caller must hold the cluster lock.
Result<ImportDir> lock_import(const std::filesystem::path& path);
// Creates and locks the directory of a new import, with the empty subdirectory pgdata. Takes the cluster lock.
Result<ImportDir> create_import_dir(const state::Cluster& cluster, const TenantTimelineId& id);

// Makes the pageserver create the timeline from the cleanly stopped cluster in pgdata, and waits for that. Calls
// `on_progress` with a line of text every two seconds. Returns kCanceled if `is_canceled` returns true.
Status store_import(const state::ClusterConfig& config, const ImportDir& dir, const std::function<bool()>& is_canceled,
                    const std::function<void(const std::string&)>& on_progress);

// Held while an import is registered or removed. Its command may give up while the leader is still registering it.
inline Result<state::WorkLock> lock_end_of_import(const state::Cluster& cluster, const TimelineId& timeline) {
  return state::WorkLock::acquire(cluster, "the import of timeline " + to_string(timeline));
}

// Ends the import at the pageserver, deletes its timeline unless control.db lists it, and removes the directory `path`.
// If the pageserver does not respond, the directory stays without its data for a later attempt. Reloads the cluster.
Status remove_import(state::Cluster& cluster, const TenantTimelineId& id, const std::filesystem::path& path);

}  // namespace helium::clients
