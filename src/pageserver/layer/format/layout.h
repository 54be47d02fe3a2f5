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
#include "pageserver/layer/format/shared_vector.h"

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

using Partitions = SharedVector<KeyPartition>;

// The difference between two versions of a stack: `added` has replaced `removed`, above `unchanged_below` entries.
struct StackChange {
  StackChange(std::span<const LayoutEntry> before, std::span<const LayoutEntry> after);
  size_t unchanged_below = 0;
  std::span<const LayoutEntry> removed, added;
};

// Two versions of the partition that begins at one key. A pointer is null if that version has no such partition.
struct PartitionChange {
  const KeyPartition* before;
  const KeyPartition* after;
  StackChange stack() const;
};
// Lists the partitions that may differ, in ascending order. If `after` is derived from `before`, the time depends on
// the number of changes.
std::vector<PartitionChange> partition_changes(const Partitions& before, const Partitions& after);

// Copies of a layout share their unchanged partitions.
struct Layout {
  std::vector<LayoutEntry> level0;               // oldest first
  Partitions partitions = initial_partitions();  // ascending, without gaps

  // Returns the initial partitions, one each for: the wal_position key, the control file, other small values, SLRU
  // blocks and relation blocks. These groups never share a partition.
  static const Partitions& initial_partitions();

  size_t partition_of(const Key& key) const;
  void for_each_entry(const std::function<void(const LayoutEntry&)>& visit) const;
  std::vector<LayerDesc> layers() const;  // lists each layer once
  // Visits the entries with a layer that were removed (`sign` is -1) or added (+1) since `before`. An entry may be
  // reported as both.
  void for_each_changed_entry(const Layout& before,
                              const std::function<void(const LayoutEntry&, int sign)>& visit) const;

  // Inserts the entry, in LSN order, into the partition that holds its keys.
  void insert(LayoutEntry entry);
  // Estimates which fraction (0 to 1) of an entry's data comes before a key. It is called only for entries that have a
  // layer.
  using FractionBefore = std::function<double(const LayoutEntry&, const Key&)>;
  // Splits a partition, if necessary, so that a partition begins at `key`.
  void split(const Key& key, const FractionBefore& fraction_before);
  // Like insert(), but cuts the entry into one piece for each partition that it overlaps.
  void insert_pieces(LayoutEntry entry, const FractionBefore& fraction_before);
  // Removes the entry with this range from the partitions, or all its pieces if splits have cut it.
  void remove_pieces(const LayerRange& covers);
  // Returns the part of the layout that a branch at `lsn` sees.
  Layout visible_at(Lsn lsn) const;
  // Inserts the entries of an ancestor's layout into this layout's partitions. They must all be older than this
  // layout's own entries.
  void insert_ancestor_layout(const Layout& ancestor, const FractionBefore& fraction_before);
  // Joins adjacent partitions in which no key exists any more, for example after a table was dropped. It looks only
  // next to the partitions that have changed since `before`.
  void merge_empty_partitions(const Layout& before);

  // Fails with kCorrupt if the layout does not have the structure shown at the top of this file, or extends past
  // `last_lsn`.
  Status check(Lsn last_lsn) const;
  // Like check(), but skips the partitions that are shared with `valid`, which has passed check(valid_lsn).
  Status check_changes(Lsn last_lsn, const Layout& valid, Lsn valid_lsn) const;
  friend bool operator==(const Layout&, const Layout&) = default;
};

}  // namespace helium::layer
