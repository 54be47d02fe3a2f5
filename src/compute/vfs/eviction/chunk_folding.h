// Folding frees the cells of a chunk whose blocks are all absent. It makes the arena's memory use depend on what is in
// the cache now, instead of on everything that was ever cached. A process that still has a pointer to a freed cell
// notices by the changed word, or through Arena::read_state().
//
// Threads: Any thread of the agent may call it.

#pragma once

#include <cstdint>

#include "compute/vfs/shared/arena.h"
#include "compute/vfs/eviction/residues.h"

namespace helium::vfs {

// Folds all chunks that can be folded, and returns their number.
uint32_t fold_chunks(const Arena& arena, const Residues& residues);

}  // namespace helium::vfs
