// Makes a control node's control.db a replica of the state in etcd (docs/formats/etcd.md).
//
// `dir` is the cluster directory. The functions block and are thread safe. Errors: those of state_log.h and of the
// store.

#pragma once

#include <cstdint>
#include <filesystem>

#include "common/io/fd.h"

namespace helium::state::etcd {

// Returns true if the directory's control.db is a replica. It stays one for good.
bool is_replica(const std::filesystem::path& dir);
Status mark_as_replica(const std::filesystem::path& dir);

// Lets all processes of this machine commit with `epoch`, until the result is closed or this process exits.
Result<Fd> share_epoch(const std::filesystem::path& dir, int64_t epoch);
// Returns the epoch that this machine's helium_control shares, or 0.
int64_t shared_epoch(const std::filesystem::path& dir);
// Returns true for a replica without an epoch, whose commits all fail. It reads only local files.
inline bool is_follower(const std::filesystem::path& dir) { return is_replica(dir) && shared_epoch(dir) == 0; }
// Succeeds if the directory is no replica, or if etcd confirms its epoch.
Status confirm_leadership(const std::filesystem::path& dir);

}  // namespace helium::state::etcd
