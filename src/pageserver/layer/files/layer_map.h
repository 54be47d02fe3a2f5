// A LayerMap is one version of a timeline's index, together with a handle for each of its layer files.
//
// It is an immutable snapshot. A change creates a new map, which shares the unchanged parts, and swaps one pointer, so
// readers keep working on the old map. While a reader holds a map, its layers are removed neither from the disk nor
// from the object store. Safe from any thread.

#pragma once

#include <memory>

#include "pageserver/layer/format/count_while.h"
#include "pageserver/layer/files/layer_file.h"
#include "pageserver/layer/format/timeline_index.h"

namespace helium::layer {

// The handles of layer files, as pairs that are sorted by LayerDesc::identity().
struct LayerFiles : SharedVector<std::pair<uint64_t, std::shared_ptr<const LayerFile>>> {
  // Returns where the file is, or where it must be inserted.
  size_t position_of(uint64_t identity) const {
    return partition_point([&](const auto& file) { return file.first < identity; });
  }
  bool contains(uint64_t identity) const {
    const size_t i = position_of(identity);
    return i < size() && (*this)[i].first == identity;
  }
  const std::shared_ptr<const LayerFile>& at(uint64_t identity) const {
    const size_t i = position_of(identity);
    CHECK(i < size() && (*this)[i].first == identity);
    return (*this)[i].second;
  }
};

struct LayerMap {
  TimelineIndex index;
  LayerFiles files;

  const std::shared_ptr<const LayerFile>& file_of(const LayoutEntry& entry) const {
    return files.at(entry.layer->identity());
  }
};

// Returns the entries of `stack` that a read at `at` may need, oldest first. They start with the newest image at or
// before `at`.
inline std::span<const LayoutEntry> entries_for(const std::vector<LayoutEntry>& stack, Lsn at) {
  const size_t end = count_while(stack.size(), [&](size_t i) { return stack[i].covers.lsns.start() <= at; });
  size_t begin = end;
  while (begin > 0 && !stack[--begin].covers.is_image()) {
  }
  return std::span(stack).subspan(begin, end - begin);
}

// Implements Layout::FractionBefore. It estimates which fraction of the file's data for `keys` comes before `key`. The
// result only affects when compaction is due, so an unreadable file yields an estimate instead of an error.
inline double fraction_before(const LayerFile& file, const KeyRange& keys, const Key& key) {
  const auto begin = file.offset_of(keys.start), at = file.offset_of(key), end = file.offset_of(keys.end);
  if (!begin || !at || !end || *begin == *end) return 0.5;
  return static_cast<double>(*at - *begin) / static_cast<double>(*end - *begin);
}

}  // namespace helium::layer
