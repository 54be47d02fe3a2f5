#include "pageserver/layer/files/layer_prefetch.h"

#include "pageserver/layer/files/layer_reader.h"
#include "pageserver/layer/read_tier.h"

namespace helium::layer {
namespace {

// A small range counts as a lookup. Otherwise an image would leave no downloads for the deltas above it.
void prefetch_range(const LayerFile& file, uint64_t offset, uint64_t size) {
  file.bytes().prefetch(offset, size, size <= 1 << 20 ? PrefetchThreads::kLookup : PrefetchThreads::kScan);
}

// Returns true if the entry has a data block for these keys that is not local yet.
Result<bool> prefetch_data_blocks(const LayerMap& map, const LayoutEntry& entry, std::span<const KeyRead> keys,
                                  Lsn at) {
  const LayerFile& file = *map.file_of(entry);
  if (file.bytes().is_local()) return false;
  at = std::min(at, entry.covers.last_lsn());
  LayerReader reader(file);
  std::vector<Position> positions;
  for (const KeyRead& read : keys) {
    if (!read.needs_versions_at(at) || !entry.covers.keys.contains(read.key)) continue;
    HELIUM_ASSIGN(const bool may_contain, reader.may_contain(read.hash));
    if (may_contain) positions.push_back({read.key, at});
  }
  if (positions.empty()) return false;
  return reader.prefetch(positions);
}

}  // namespace

Status prefetch_for_lookup(const LayerMap& map, const LayoutEntry& next, std::span<const KeyRead> keys, Lsn at) {
  std::vector<const LayoutEntry*> without_index;
  const auto request = [&](const LayoutEntry& entry) {
    const ReadTierLimit limit(ReadTier::kDisk);
    const bool is_missing = prefetch_data_blocks(map, entry, keys, at).value_or(false);
    if (!limit.was_exceeded()) return is_missing;
    map.file_of(entry)->prefetch_index();
    without_index.push_back(&entry);
    return true;
  };
  if (!request(next)) return {};
  const auto request_older = [&](const std::vector<LayoutEntry>& stack) {
    for (const LayoutEntry& entry : entries_for(stack, at))
      if (entry.layer && entry.covers.last_lsn() < next.covers.last_lsn()) request(entry);
  };
  const Layout& layout = map.index.layout;
  request_older(layout.level0);
  for (size_t previous = SIZE_MAX; const KeyRead& read : keys)
    if (const size_t number = layout.partition_of(read.key); std::exchange(previous, number) != number)
      request_older(layout.partitions[number].stack);

  for (const LayoutEntry* entry : without_index) {
    Result<bool> requested = prefetch_data_blocks(map, *entry, keys, at);
    if (!requested && is_retryable(requested.error())) return fail(std::move(requested).error());
  }
  return {};
}

void prefetch_entries(const LayerMap& map, std::span<const LayoutEntry> entries, const KeyRange& keys) {
  std::vector<const LayoutEntry*> parts_of_files;
  for (const LayoutEntry& entry : entries) {
    if (!entry.layer || entry.covers.keys.intersect(keys).empty()) continue;
    const LayerFile& file = *map.file_of(entry);
    if (file.bytes().is_local()) continue;
    file.prefetch_index();
    if (entry.covers.keys.intersect(keys) == entry.covers.keys && 2 * entry.weight > entry.layer->weight)
      prefetch_range(file, 0, entry.layer->file_size);
    else
      parts_of_files.push_back(&entry);
  }
  for (const LayoutEntry* entry : parts_of_files) {
    const LayerFile& file = *map.file_of(*entry);
    const KeyRange part = entry->covers.keys.intersect(keys);
    const Result<uint64_t> begin = file.offset_of(part.start), end = begin ? file.offset_of(part.end) : begin;
    if (!end) return;
    // offset_of() returns the end of the block in which the key may begin.
    prefetch_range(file, *begin - 1, *end - *begin + 1);
  }
}

void prefetch_for_scan(const LayerMap& map, std::span<const KeyRead> keys, Lsn at) {
  // Only one batch in this many blocks prefetches, so a short range seldom causes a large download.
  constexpr uint32_t kPeriodBlocks = 256;
  if (keys.size() < 2 || keys.back().key.kind() != KeyKind::kRelBlock || !ReadTierLimit::includes(ReadTier::kDisk))
    return;
  const Key& last = keys.back().key;
  const uint32_t distance = last.blkno() - keys.front().key.blkno();
  if (distance >= 2 * keys.size() || last.blkno() % kPeriodBlocks > distance) return;
  const ReadTierLimit limit(ReadTier::kDisk);
  const Layout& layout = map.index.layout;
  const size_t current = layout.partition_of(last);
  for (size_t i = current; i < std::min(current + 2, layout.partitions.size()); ++i) {
    const KeyRange rest = layout.partitions[i].keys.intersect({last, Key::rel_block(last.rel(), UINT32_MAX)});
    if (!rest.empty()) prefetch_entries(map, entries_for(layout.partitions[i].stack, at), rest);
  }
}

}  // namespace helium::layer
