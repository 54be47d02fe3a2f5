// The auxiliary files (see auxiliary_file.h) in which a compute's agent (compute_ctl) records the state of its local
// page cache, so that the next start can reuse or prewarm the cache. See docs/formats/cache_manifest.md.

#pragma once

namespace helium::pg {

// This file contains a 64-bit token that is also stored in the manifest file of the compute's local page cache. The
// next start reuses the cache only if the two tokens are equal.
inline constexpr const char* kCacheTokenFile = "helium/cache_token";
// Lists the blocks to prefetch at the next start. Branches inherit this file.
inline constexpr const char* kHotBlocksFile = "helium/hot_blocks";

}  // namespace helium::pg
