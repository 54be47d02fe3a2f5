// Pure conversions between the three names of a relation or SLRU file: its key in the arena, its name in storage, and
// its path in the cache directory.

#pragma once

#include <string>

#include "compute/vfs/shared/arena.h"
#include "compute/vfs/page_source.h"

namespace helium::vfs {

inline BlockFile block_file(const EntryKey& key) {
  if (key.kind == EntryKind::kSlruFile) return pg::SlruSegment{static_cast<pg::SlruKind>(key.sub), key.segno};
  return pg::RelTag{key.spcnode, key.dbnode, key.relnode, static_cast<pg::Fork>(key.sub)};
}

// `segno` is the segment number within a relation fork. It is ignored for an SLRU segment.
inline EntryKey key_of(const BlockFile& file, uint32_t segno) {
  if (const auto* slru = std::get_if<pg::SlruSegment>(&file))
    return {EntryKind::kSlruFile, static_cast<uint8_t>(slru->kind), 0, 0, 0, slru->segno};
  const auto& rel = std::get<pg::RelTag>(file);
  return {EntryKind::kRelFile, static_cast<uint8_t>(rel.forknum), rel.spcnode, rel.dbnode, rel.relnode, segno};
}

inline std::string cache_path_of(const EntryKey& key) {
  char name[kCachePathMax];
  format_cache_path(path_of(key), name);
  return name;
}

}  // namespace helium::vfs
