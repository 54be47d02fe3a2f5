// Layout: which part of which layer file answers for which keys and LSNs of a timeline.
//
//   LSN ^  ───────────────────────────────   level 0: deltas as they were flushed, over all keys
//       │  ───────────────────────────────
//       │  ────── │ ═════════ │   ─────      below it the keys are cut into columns. Each is a stack of
//       │  ═══════│  ───────  │ ────────     deltas (──) and images (══), one above the other. A read goes
//       │   ───   │ ═════════ │ ══════════   down its key's column to the first image.
//       └────────────────────────────────> key
//
// A file may stand in several entries; a read takes from it only what the entry covers. Why so: docs/engine.md.
// Plain values and pure functions.

#pragma once

#include <functional>
#include <optional>
#include <vector>

#include "layer/layer_header.h"

namespace helium::layer {

struct LayoutEntry {
  LayerRange covers;               // an image covers its whole column
  std::optional<LayerDesc> layer;  // none: an image of keys of which none lives
  uint64_t weight = 0;             // its part of the layer's
  uint32_t pruned_for = 0;         // a delta that has only what so many retained points see; 0: it was not pruned
  friend bool operator==(const LayoutEntry&, const LayoutEntry&) = default;
};

struct Column {
  KeyRange keys;
  std::vector<LayoutEntry> stack;  // oldest first

  size_t top_deltas_begin() const;  // behind the newest image; 0 without one
  size_t top_deltas() const { return stack.size() - top_deltas_begin(); }
  // The LSN of the first image above stack[i], from which on nobody reads that; Lsn::max() without one.
  Lsn hidden_from(size_t i) const;
  friend bool operator==(const Column&, const Column&) = default;
};

struct Layout {
  std::vector<LayoutEntry> level0;                // oldest first
  std::vector<Column> columns = first_columns();  // ascending, without gaps

  // WAL positions, the control file, other small values, SLRU blocks, blocks of relations: these never share a column.
  static std::vector<Column> first_columns();

  size_t column_of(const Key& key) const;
  void for_each_entry(const std::function<void(const LayoutEntry&)>& visit) const;
  std::vector<LayerDesc> layers() const;  // each once

  // Into the column that holds its keys, at its place by LSN.
  void insert(LayoutEntry entry);
  // How much of an entry that has a layer, 0 to 1, lies before a key.
  using ShareBefore = std::function<double(const LayoutEntry&, const Key&)>;
  // A column begins at `key` afterwards.
  void split(const Key& key, const ShareBefore& share_before);
  // What a branch at `lsn` sees of it.
  Layout seen_at(Lsn lsn) const;
  // Takes an ancestor's entries, which lie below all of its own, into its columns.
  void lay_over(const Layout& below, const ShareBefore& share_before);
  // Neighbours in which nothing lives become one column.
  void join_vacant();

  // Errors: kCorrupt: it is not as the picture says, or reaches beyond `last_lsn`.
  Status check(Lsn last_lsn) const;
  friend bool operator==(const Layout&, const Layout&) = default;
};

}  // namespace helium::layer
