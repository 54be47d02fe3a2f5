// A Layout maps the keys and LSNs of a timeline to the parts of layer files that hold their versions.
//
//   LSN ^  ───────────────────────────────   Level 0: deltas as they were flushed, over all keys.
//       │  ───────────────────────────────
//       │  ────── │ ═════════ │   ─────      Below it, the keys are divided into key partitions. Each one
//       │  ═══════│  ───────  │ ────────     is a stack of deltas (──) and images (══). A read descends
//       │   ───   │ ═════════ │ ══════════   its key's partition down to the first image.
//       └────────────────────────────────> key
//
// Several entries may refer to the same file. A read uses only the part of the file that the entry covers.
// docs/internals/engine.md explains the design. This header has only plain values and pure functions.

#pragma once

#include <functional>
#include <optional>
#include <vector>

#include "pageserver/layer/format/layer_header.h"

namespace helium::layer {

struct LayoutEntry {
  // The keys and LSNs that this entry covers. An image entry always covers all keys of its partition.
  LayerRange covers;
  std::optional<LayerDesc> layer;  // absent for an image of a range in which no key exists
  uint64_t weight = 0;             // this entry's share of the layer's uncompressed size, in bytes
  // If compaction has pruned this delta to the versions that are visible at individual retained LSNs (RetainedPoint),
  // this is how many such LSNs needed it when it was pruned. 0 if the entry was never pruned.
  uint32_t pruned_point_count = 0;
  friend bool operator==(const LayoutEntry&, const LayoutEntry&) = default;
};

struct KeyPartition {
  KeyRange keys;
  std::vector<LayoutEntry> stack;  // oldest first

  // Returns the position in `stack` just after the newest image, or 0 if there is no image.
  size_t top_deltas_begin() const;
  size_t top_deltas() const { return stack.size() - top_deltas_begin(); }
  // Returns the LSN of the first image above stack[i], or Lsn::max() if there is none. Reads at or after that LSN do
  // not need stack[i].
  Lsn shadowed_from(size_t i) const;
  friend bool operator==(const KeyPartition&, const KeyPartition&) = default;
};

struct Layout {
  std::vector<LayoutEntry> level0;                              // oldest first
  std::vector<KeyPartition> partitions = initial_partitions();  // ascending, without gaps

  // Returns the initial partitions, one each for: the wal_position key, the control file, other small values, SLRU
  // blocks and relation blocks. These groups never share a partition.
  static std::vector<KeyPartition> initial_partitions();

  size_t partition_of(const Key& key) const;
  void for_each_entry(const std::function<void(const LayoutEntry&)>& visit) const;
  std::vector<LayerDesc> layers() const;  // lists each layer once

  // Inserts the entry, in LSN order, into the partition that holds its keys.
  void insert(LayoutEntry entry);
  // Estimates which fraction (0 to 1) of an entry's data comes before a key. It is called only for entries that have a
  // layer.
  using FractionBefore = std::function<double(const LayoutEntry&, const Key&)>;
  // Splits a partition, if necessary, so that a partition begins at `key`.
  void split(const Key& key, const FractionBefore& fraction_before);
  // Returns the part of the layout that a branch at `lsn` sees.
  Layout visible_at(Lsn lsn) const;
  // Inserts the entries of an ancestor's layout into this layout's partitions. They must all be older than this
  // layout's own entries.
  void insert_ancestor_layout(const Layout& ancestor, const FractionBefore& fraction_before);
  // Joins adjacent partitions in which no key exists any more, for example after a table was dropped.
  void merge_empty_partitions();

  // Fails with kCorrupt if the layout does not have the structure shown at the top of this file, or extends past
  // `last_lsn`.
  Status check(Lsn last_lsn) const;
  friend bool operator==(const Layout&, const Layout&) = default;
};

}  // namespace helium::layer
