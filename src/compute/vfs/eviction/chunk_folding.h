// The arena stores the states of blocks in chunks of 64 cells, one cell for each block. *Folding* frees a chunk when
// none of its blocks is cached and all can be fetched from storage. It makes the arena's memory use depend on what is
// in the cache now, instead of on everything that was ever cached. A process that still has a pointer to a freed cell
// notices because the cell's state word has changed, or through Arena::read_state().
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
