// LayerMap: one index of a timeline, with a handle for each of its layer files.
//
// An immutable snapshot: a change makes a new map and swaps one pointer, so that readers work on theirs undisturbed,
// and the layers in it stay, on disk and in the object store, as long as a reader holds the map. Safe from any thread.

#pragma once

#include <memory>
#include <unordered_map>

#include "base/partition.h"
#include "layer/layer_file.h"
#include "layer/timeline_index.h"

namespace helium::layer {

struct LayerMap {
  using Files = std::unordered_map<uint64_t, std::shared_ptr<const LayerFile>>;  // by LayerDesc::identity()
  TimelineIndex index;
  Files files;

  const std::shared_ptr<const LayerFile>& file_of(const LayoutEntry& entry) const { return files.at(entry.layer->identity()); }
};

// Of a stack, oldest first, those entries that a read at `at` may need: from the newest image at or below it on.
inline std::span<const LayoutEntry> entries_for(const std::vector<LayoutEntry>& stack, Lsn at) {
  const size_t end = count_while(stack.size(), [&](size_t i) { return stack[i].covers.lsns.start() <= at; });
  size_t begin = end;
  while (begin > 0 && !stack[--begin].covers.is_image()) {
  }
  return std::span(stack).subspan(begin, end - begin);
}

// For Layout::ShareBefore. Weights only say when work is due, so a file that cannot be read is no error.
inline double share_before(const LayerFile& file, const KeyRange& keys, const Key& key) {
  const auto begin = file.offset_of(keys.start), at = file.offset_of(key), end = file.offset_of(keys.end);
  if (!begin || !at || !end || *begin == *end) return 0.5;
  return static_cast<double>(*at - *begin) / static_cast<double>(*end - *begin);
}

}  // namespace helium::layer
