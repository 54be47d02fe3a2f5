#include "pageserver/layer/format/layout_encoding.h"

#include <fmt/format.h>

#include "common/pg/block_ownership.h"

namespace helium::layer {
namespace {

constexpr uint32_t kNoLayer = UINT32_MAX;

void put_range(ByteWriter& out, const LayerRange& range, uint32_t filtered_count = 1) {
  out.u16(static_cast<uint16_t>(range.kind));
  out.u16(static_cast<uint16_t>(filtered_count - 1));
  put_key_range(out, range.keys);
  out.lsn(range.lsns.start());
  out.lsn(range.lsns.end());
}

Result<LayerRange> get_range(ByteReader& in, uint32_t* filtered_count = nullptr) {
  const uint32_t kind = in.u16(), count = in.u16() + 1u;
  if (filtered_count != nullptr ? !pg::is_valid_shard_count(count) : count != 1)
    return corrupt_index("invalid shard count of a layer");
  if (filtered_count != nullptr) *filtered_count = count;
  const KeyRange keys = get_key_range(in);
  const Lsn start = in.lsn(), end = in.lsn();
  const bool is_known_kind =
      kind == static_cast<uint16_t>(LayerKind::kImage) || kind == static_cast<uint16_t>(LayerKind::kDelta);
  if (!is_known_kind || keys.empty() || end <= start) return corrupt_index("invalid layer range");
  return LayerRange{static_cast<LayerKind>(kind), keys, LsnRange(start, end)};
}

Status apply_partition_change(ByteReader& in, const LayerTable& layers, Partitions& partitions) {
  const KeyRange keys = get_key_range(in);
  const size_t i = partitions.partition_point([&](const KeyPartition& each) { return each.keys.start < keys.start; });
  const bool exists = i < partitions.size() && partitions[i].keys.start == keys.start;
  if (keys.empty()) {
    if (!exists) return corrupt_index("an edit removes an unknown partition");
    partitions.erase(i);
    return {};
  }
  if (!exists) partitions.insert(i, {});
  partitions.edit(i).keys = keys;
  std::vector<LayoutEntry>& stack = partitions.edit(i).stack;
  const ptrdiff_t begin = in.u32(), end = begin + in.u32();
  if (end > std::ssize(stack)) return corrupt_index("an edit removes an unknown entry");
  std::vector<LayoutEntry> added;
  HELIUM_TRY(layers.get_entries(in, added));
  stack.insert(stack.erase(stack.begin() + begin, stack.begin() + end), added.begin(), added.end());
  return {};
}

}  // namespace

std::unexpected<Error> corrupt_index(std::string_view what) {
  return fail(ErrorCode::kCorrupt, fmt::format("timeline index: {}", what));
}

void put_key_range(ByteWriter& out, const KeyRange& keys) {
  out.raw(keys.start.view());
  out.raw(keys.end.view());
}

KeyRange get_key_range(ByteReader& in) {
  const auto key_bytes = in.array<2 * kKeySize>();
  const ByteView bytes = std::as_bytes(std::span(key_bytes));
  return {Key::from_bytes(bytes.first(kKeySize)), Key::from_bytes(bytes.last(kKeySize))};
}

uint32_t LayerTable::add(const LayerDesc& layer) {
  const auto [number, is_new] = numbers_.try_emplace(layer.identity(), size());
  if (is_new) layers_.push_back(layer);
  return number->second;
}

void LayerTable::put_entries(ByteWriter& out, std::span<const LayoutEntry> entries) {
  out.u32(static_cast<uint32_t>(entries.size()));
  for (const LayoutEntry& entry : entries) {
    put_range(out, entry.covers);
    out.u32(entry.layer ? add(*entry.layer) : kNoLayer);
    out.u32(entry.pruned_point_count);
    out.u64(entry.weight);
  }
}

void LayerTable::put_layers(ByteWriter& out) const {
  for (const LayerDesc& layer : layers_) {
    put_range(out, layer.range, layer.filtered_count);
    out.u64(layer.file_size);
    out.u64(layer.id);
    out.u64(layer.weight);
  }
}

Status LayerTable::get_layers(ByteReader& in, uint32_t count) {
  for (; count > 0; --count) {
    LayerDesc& layer = layers_.emplace_back();
    HELIUM_ASSIGN(layer.range, get_range(in, &layer.filtered_count));
    layer.file_size = in.u64();
    layer.id = in.u64();
    layer.weight = in.u64();
  }
  return {};
}

Status LayerTable::get_entries(ByteReader& in, std::vector<LayoutEntry>& entries) const {
  for (uint32_t count = in.u32(); count > 0; --count) {
    LayoutEntry& entry = entries.emplace_back();
    HELIUM_ASSIGN(entry.covers, get_range(in));
    if (const uint32_t number = in.u32(); number != kNoLayer) {
      if (number >= layers_.size()) return corrupt_index("an entry refers to an unknown layer");
      entry.layer = layers_[number];
    }
    entry.pruned_point_count = in.u32();
    entry.weight = in.u64();
  }
  return {};
}

void put_edit(ByteWriter& out, const Partitions& before, const Partitions& after) {
  const std::vector<PartitionChange> changes = partition_changes(before, after);
  if (changes.empty()) return;
  LayerTable layers;
  for (const PartitionChange& change : changes) {
    for (const StackChange stack = change.stack(); const LayoutEntry& entry : stack.added)
      if (entry.layer) layers.add(*entry.layer);
  }
  out.u32(layers.size());
  layers.put_layers(out);
  out.u32(static_cast<uint32_t>(changes.size()));
  for (const PartitionChange& change : changes) {
    put_key_range(out, change.after ? change.after->keys : KeyRange{change.before->keys.start, Key()});
    if (!change.after) continue;
    const StackChange stack = change.stack();
    out.u32(static_cast<uint32_t>(stack.unchanged_below));
    out.u32(static_cast<uint32_t>(stack.removed.size()));
    layers.put_entries(out, stack.added);
  }
}

Status apply_edits(ByteView edits, Partitions& partitions) {
  ByteReader in(edits);
  while (in.remaining() > 0) {
    LayerTable layers;
    HELIUM_TRY(layers.get_layers(in, in.u32()));
    for (uint32_t count = in.u32(); count > 0 && !in.failed(); --count)
      HELIUM_TRY(apply_partition_change(in, layers, partitions));
  }
  if (!in.done()) return corrupt_index("an edit is truncated");
  return {};
}

}  // namespace helium::layer
