// Encodes the layers and stacks of a timeline index, and edits of its partitions (docs/formats/timeline_index.md).
//
// Decoders take untrusted bytes and fail with kCorrupt. Their caller must check the resulting layout. All functions are
// pure and safe from any thread.

#pragma once

#include <unordered_map>
#include "pageserver/layer/format/layout.h"

namespace helium::layer {

std::unexpected<Error> corrupt_index(std::string_view what);

void put_key_range(ByteWriter& out, const KeyRange& keys);
KeyRange get_key_range(ByteReader& in);

// The list of layers that encoded entries refer to by number.
class LayerTable {
 public:
  uint32_t size() const { return static_cast<uint32_t>(layers_.size()); }
  uint32_t add(const LayerDesc& layer);  // Adds the layer unless it is listed, and returns its number.
  void put_entries(ByteWriter& out, std::span<const LayoutEntry> entries);  // Also adds their layers.
  void put_layers(ByteWriter& out) const;

  Status get_layers(ByteReader& in, uint32_t count);
  Status get_entries(ByteReader& in, std::vector<LayoutEntry>& entries) const;

 private:
  std::vector<LayerDesc> layers_;
  std::unordered_map<uint64_t, uint32_t> numbers_;  // by LayerDesc::identity()
};

// Appends the edit that turns `before` into `after`. Appends nothing if they share all partitions.
void put_edit(ByteWriter& out, const Partitions& before, const Partitions& after);
// Applies a series of edits.
Status apply_edits(ByteView edits, Partitions& partitions);

}  // namespace helium::layer
