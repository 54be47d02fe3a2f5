// The notes (auxiliary_file.h) that an agent leaves of its cache: docs/formats/cache_manifest.md.

#pragma once

namespace helium::pg {

inline constexpr const char* kCacheTokenFile = "helium/cache_token";  // u64
inline constexpr const char* kHotBlocksFile = "helium/hot_blocks";    // branches inherit it

}  // namespace helium::pg
