// The auxiliary files (see auxiliary_file.h) in which an agent records the state of its cache for the next agent. See
// docs/formats/cache_manifest.md.

#pragma once

namespace helium::pg {

inline constexpr const char* kCacheTokenFile = "helium/cache_token";  // Contains a u64.
inline constexpr const char* kHotBlocksFile = "helium/hot_blocks";    // Branches inherit this file.

}  // namespace helium::pg
