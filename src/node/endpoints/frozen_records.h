// Records which endpoints of this machine are frozen, in the directory `frozen/` (docs/protocols/freezing.md).
//
// A record exists from before a freeze until after the thaw, so any process can find and thaw a frozen endpoint after a
// crash. Records are not synced, because no process survives the machine. Any thread or process may call the functions,
// and only lock_freezer() waits.

#pragma once

#include <chrono>
#include <set>
#include <string>
#include <vector>

#include "common/state/cluster_dir.h"
#include "common/state/work_lock.h"

namespace helium::node {

// What describe_local_state() returns for a paused endpoint.
inline constexpr const char* kFrozenState = "frozen";

// Returns true if the endpoint is recorded as frozen and is not stopping. Only the node can make that true.
bool is_frozen(const state::ClusterDir& cluster, const std::string& name);
// Returns true if the endpoint's agent asks to be frozen. That stays true after such an agent has been killed.
bool requests_freeze(const state::ClusterDir& cluster, const std::string& name);
// Returns true if the endpoint is frozen, or is about to be.
bool is_paused(const state::ClusterDir& cluster, const std::string& name);

struct FrozenRecord {
  std::string name;
  bool is_stopping = false;
  std::chrono::nanoseconds age{};  // The time since the freeze, or since the request to stop.
};
// Returns the records, newest first, and removes those whose cgroup is gone.
std::vector<FrozenRecord> list_frozen(const state::ClusterDir& cluster);
// Returns the endpoints that have a record, including those that are stopping.
std::set<std::string> frozen_names(const state::ClusterDir& cluster);

// Held while an endpoint is recorded, frozen or resumed, and while it must stay thawed. Take it before the lock on the
// machine's capacity.
Result<state::WorkLock> lock_freezer(const state::ClusterDir& cluster, const std::string& name,
                                     Timeout timeout = state::kWorkLockTimeout);
Status record_frozen(const state::ClusterDir& cluster, const std::string& name,
                     const std::filesystem::path& freezer_file);
// Freezes the processes of a recorded endpoint, unless it is stopping.
Status freeze_processes(const state::ClusterDir& cluster, const std::string& name);
// Thaws the processes of a recorded endpoint. It stays paused, and the Freezer freezes it again.
void thaw_processes(const state::ClusterDir& cluster, const std::string& name);
// Thaws the processes, and removes the record.
void remove_frozen_record(const state::ClusterDir& cluster, const std::string& name);
// Removes all that an earlier agent of the endpoint has left. Call it before a launch.
void forget_earlier_pause(const state::ClusterDir& cluster, const std::string& name);

// Sends the agent a signal that stops it, and ensures that it is not frozen afterwards. Returns false if none runs.
bool signal_agent(const state::ClusterDir& cluster, const std::string& name, int signal);

}  // namespace helium::node
