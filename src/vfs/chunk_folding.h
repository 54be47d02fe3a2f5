// Folding: a chunk all of whose blocks are absent gives its cells back to the arena. So memory follows what is in the cache, not
// what has ever been there. Who has a cell of it in hand finds out by its word, or by Arena::look.
//
// Threads: any of the agent's.

#pragma once

#include <cstdint>

#include "vfs/arena.h"
#include "vfs/residues.h"

namespace helium::vfs {

// All that can be; says how many.
uint32_t fold_chunks(const Arena& arena, const Residues& residues);

}  // namespace helium::vfs
