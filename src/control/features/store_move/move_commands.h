// Implements `helium store move` on the leader. The functions block, and print their output.

#pragma once

#include "control/store/cluster.h"

namespace helium::store_move {

// Tests the target from all storage daemons, and stores the move. After an error, the cluster has no new move. It does
// nothing if the same move is running or has finished.
Status begin_move(state::Cluster& cluster, StoreMove move);
// Switches to the target without a copy. Returns kInvalid if the current store responds.
Status replace_lost_store(state::Cluster& cluster, StoreMove move);
// Prints the progress once, or until the move ends, and then scrubs the new store. Returns kCanceled if the move or the
// command is canceled.
Status follow_move(state::Cluster& cluster, bool waits);
// Returns kInvalid if there is no move.
Status cancel_move(state::Cluster& cluster);

}  // namespace helium::store_move
