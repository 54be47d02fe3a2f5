// The auxiliary files (see auxiliary_file.h) in which a compute's agent (compute_ctl) records the state of its local
// page cache, so that the next start can reuse or prewarm the cache. See docs/formats/cache_manifest.md.

#pragma once

namespace helium::pg {

// Contains a u64 that is also stored in the cache's manifest. The cache is reused only if both values match.
inline constexpr const char* kCacheTokenFile = "helium/cache_token";
// Lists the blocks to prefetch at the next start. Branches inherit this file.
inline constexpr const char* kHotBlocksFile = "helium/hot_blocks";

}  // namespace helium::pg
