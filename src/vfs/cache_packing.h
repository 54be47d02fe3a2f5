// What a clean stop keeps of a cache, and how that comes to take no more of the disk than its blocks (docs/warm_start.md).
//
// Unit: slots. Errors: kCorrupt (of the adopted manifest), kIo, kNoSpace. Threads: any.

#pragma once

#include "vfs/cache_inspector.h"
#include "vfs/kept_cache.h"

namespace helium::vfs {

// Ascending: all of unlogged relations; of others the blocks that storage would give as they are. That is true once PostgreSQL
// has shut down cleanly and the cache is stopped; before, it is a hint.
Result<std::vector<KeptRelation>> relations_to_keep(const Arena& arena, const CacheInspector& inspector, const KeptCache& adopted);

// Moves the last blocks into the first gaps, for as long as `move` does it; the other gaps are holes.
using MoveSlots = std::function<bool(uint32_t from, uint32_t to, uint32_t count)>;
SlotLayout pack_slots(std::vector<KeptRelation>& relations, const MoveSlots& move);

// Makes a KeptFolder of a stopped cache, durably. The manifest comes last.
Status write_kept_folder(const std::filesystem::path& folder, const CacheSeal& seal, Lsn unlogged_lsn,
                         std::vector<KeptRelation> relations, BlocksFile& blocks, int cache_dir_fd, uint32_t moves_max);

}  // namespace helium::vfs
