// Takes a move through its phases (docs/internals/store-move.md). All I/O goes through the host and the two stores, so
// that a model can run the same code.

#pragma once

#include "common/object_store/move/store_config.h"
#include "common/object_store/move/store_copier.h"

namespace helium {

class StoreMoveHost {
 public:
  virtual ~StoreMoveHost() = default;

  // Succeeds if this process is the leader, and the stored move equals `move`. Must be thread safe.
  virtual Status check_is_current(const StoreMove& move) = 0;
  // Replaces the stored move atomically, under the same condition. Without `next`, the target becomes the cluster's
  // store.
  virtual Status replace(const StoreMove& move, const std::optional<StoreMove>& next) = 0;
  // Succeeds once every storage daemon follows the stored configuration.
  virtual Status confirm_daemons() = 0;
  // Succeeds if the keys in the target decrypt all its objects. Only a move that encrypts calls it.
  virtual Status check_target_keys() = 0;
  // Checks the cluster's marker in the source. Returns kFenced if a restore has taken that store over.
  virtual Status check_owns_source() = 0;
};

// Continues `move` until it has finished or an error occurs. It blocks. The move must not be paused, and the
// stores must neither follow the configuration nor encrypt.
Status run_store_move(StoreMove move, StoreMoveHost& host, ObjectStore& source, ObjectStore& target,
                      const StoreCopier::Options& options);

// Returns a paused move to the phase kCopying. Call it after an error or a restart, because their cause may last, and
// the cluster must not wait for that.
Status end_interrupted_pause(const StoreMove& move, StoreMoveHost& host);

// Removes the records that the last phase writes, so that the source counts as current again. Nothing may continue the
// move meanwhile. A failure of the target is only logged, because it is the usual reason for the call.
Status withdraw_final_records(ObjectStore& source, ObjectStore& target, const std::string& cluster_id);

}  // namespace helium
