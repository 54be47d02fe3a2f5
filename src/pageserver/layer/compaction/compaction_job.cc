#include "pageserver/layer/compaction/compaction_job.h"

#include <algorithm>

#include "pageserver/layer/compaction/version_filter.h"
#include "pageserver/layer/files/layer_prefetch.h"
#include "pageserver/layer/ownership.h"

namespace helium::layer {

struct MergeInput {
  LayerCursor cursor;
  LayerRange covers;
  uint64_t number;  // Identifies this input within the job, for share_id(). The first input has number 1.

  bool has_more() const { return cursor.valid() && key() < covers.keys.end; }
  const Key& key() const { return cursor.entry().position.key; }
  // Returns an id under which a large record that touches several blocks is stored only once in the output. Returns 0
  // for small records, where sharing is not worth the memory.
  uint64_t share_id() const {
    if (cursor.entry().kind != ValueKind::kRecord || cursor.entry().value_size < 512) return 0;
    const ValueRef place = cursor.value_location();
    const bool fits = number >> 16 == 0 && place.block.offset >> 32 == 0 && place.value_offset >> 16 == 0;
    return fits ? number << 48 | place.block.offset << 16 | place.value_offset : 0;
  }
};

namespace {

LayerRange range_over(std::span<const LayoutEntry> entries, const KeyRange& keys) {
  return {entries.front().covers.kind, keys,
          LsnRange(entries.front().covers.lsns.start(), entries.back().covers.lsns.end())};
}

std::optional<Key> lowest_key(const std::vector<MergeInput>& inputs, const Key& end) {
  std::optional<Key> lowest;
  for (const MergeInput& input : inputs) {
    if (input.has_more() && input.key() < lowest.value_or(end)) lowest = input.key();
  }
  return lowest;
}

// Returns the keys of the sizes that determine which keys of a partition exist.
KeyRange size_keys_for(const KeyRange& partition) {
  const KeyRange rel_sizes = KeyRange::all_of(KeyKind::kRelSize);
  if (partition.start.kind() == KeyKind::kRelBlock)
    return {Key::rel_size(partition.start.rel()),
            partition.end.kind() == KeyKind::kRelBlock ? Key::rel_size(partition.end.rel()).next() : rel_sizes.end};
  if (partition.start.is_block()) return KeyRange::all_of(KeyKind::kSlruSize);
  return partition.overlaps(KeyRange::all_of(KeyKind::kRelZeroRange)) ? rel_sizes : KeyRange();
}

}  // namespace

CompactionJob::CompactionJob(const Context& context, const JobSpec& job)
    : context_(context),
      job_(job),
      index_(context.map.index),
      output_(*context.layer_context, bounds(), kHighCompression, context.limits.partition_bytes, context.canceled) {
  output_.set_filtered_count(context.ownership.striping.count);
}

LayerRange CompactionJob::bounds() const {
  const Layout& layout = index_.layout;
  if (job_.kind == JobSpec::Kind::kLevel0)
    return range_over(std::span(layout.level0).first(job_.level0_files), KeyRange::all());
  const KeyRange keys{layout.partitions[job_.parts.front().partition].keys.start,
                      layout.partitions[job_.parts.back().partition].keys.end};
  if (job_.kind == JobSpec::Kind::kImage)
    return {LayerKind::kImage, keys, LsnRange(index_.compacted_lsn(), index_.compacted_lsn() + 1)};
  LayerRange all = range_over(entries_of(layout, job_.parts.front()), keys);
  for (const StackPart& part : job_.parts) {
    const LsnRange lsns = range_over(entries_of(layout, part), keys).lsns;
    all.lsns = LsnRange(std::min(all.lsns.start(), lsns.start()), std::max(all.lsns.end(), lsns.end()));
  }
  return all;
}

// Returns the size of each part, in uncompressed bytes, when `total_weight` bytes are split into equal parts that are
// no smaller than the target size of a key partition. If the data is too small for two parts, the result is large
// enough to prevent a split.
uint64_t CompactionJob::split_weight(uint64_t total_weight) const {
  const uint64_t parts = total_weight / context_.limits.partition_bytes;
  return parts < 2 ? 3 * context_.limits.partition_bytes : total_weight / parts + 1;
}

Status CompactionJob::run() {
  if (job_.kind == JobSpec::Kind::kLevel0) HELIUM_TRY(write_level0());
  for (const StackPart& part : job_.parts) {
    current_partition_ = index_.layout.partitions[part.partition].keys;
    if (job_.kind == JobSpec::Kind::kImage) HELIUM_TRY(write_image(index_.layout.partitions[part.partition]));
    if (job_.kind == JobSpec::Kind::kMerge) HELIUM_TRY(write_merged(part));
  }
  return output_.finish();
}

Partitions CompactionJob::apply_to(const LayerMap& current) const {
  const Layout::FractionBefore fraction = [&](const LayoutEntry& entry, const Key& key) {
    const auto file = current.files.contains(entry.layer->identity())
                          ? current.file_of(entry)
                          : std::make_shared<const LayerFile>(context_.layer_context, *entry.layer, true);
    return fraction_before(*file, entry.covers.keys, key);
  };
  Layout layout = current.index.layout;
  for (const StackPart& part : job_.parts) {
    for (const LayoutEntry& entry : entries_of(index_.layout, part)) layout.remove_pieces(entry.covers);
  }
  for (const Key& key : output_.splits()) layout.split(key, fraction);
  for (const LayoutEntry& entry : output_.entries()) {
    // Empty partitions may have been joined meanwhile, and a stack cannot have two deltas with the same LSNs.
    layout.split(index_.layout.partitions[index_.layout.partition_of(entry.covers.keys.start)].keys.start, fraction);
    layout.insert_pieces(entry, fraction);
  }
  // Give each heavily modified block a key partition of its own. A partition gets a new image layer only when its
  // deltas are larger than that image would be. On a branch, the block could otherwise share a partition with a
  // terabyte of the ancestor's data, so its deltas would be merged again and again without ever being replaced by an
  // image.
  for (const Key& key : output_.hot_keys()) {
    layout.split(key, fraction);
    layout.split(key.next(), fraction);
  }
  layout.merge_empty_partitions(current.index.layout);
  return std::move(layout.partitions);
}

Status CompactionJob::write_level0() {
  const auto inputs = std::span(index_.layout.level0).first(job_.level0_files);
  HELIUM_ASSIGN(std::vector<MergeInput> cursors, open(inputs));
  while (const std::optional<Key> key = lowest_key(cursors, Key::max())) {
    const KeyPartition& partition = index_.layout.partitions[index_.layout.partition_of(*key)];
    output_.begin(range_over(inputs, partition.keys), context_.limits.partition_bytes);
    HELIUM_TRY(copy(cursors, partition.keys.end, Lsn::max()));
    HELIUM_TRY(output_.end());
  }
  return {};
}

Status CompactionJob::write_merged(const StackPart& part) {
  const KeyPartition& partition = index_.layout.partitions[part.partition];
  const auto inputs = entries_of(index_.layout, part);
  output_.begin(range_over(inputs, partition.keys), split_weight(weight_of(inputs)),
                count_points_needing(partition, part.begin, index_.retention));
  HELIUM_ASSIGN(std::vector<MergeInput> cursors, open(inputs));
  HELIUM_TRY(copy(cursors, partition.keys.end, partition.shadowed_from(part.end - 1)));
  return output_.end();
}

Result<std::vector<MergeInput>> CompactionJob::open(std::span<const LayoutEntry> entries) {
  prefetch_entries(context_.map, entries, KeyRange::all());
  std::vector<MergeInput> inputs;
  for (const LayoutEntry& entry : entries) {
    inputs.push_back({LayerCursor(context_.map.file_of(entry), Caching::kBypass), entry.covers, ++input_count_});
    HELIUM_TRY(inputs.back().cursor.seek({entry.covers.keys.start, Lsn()}));
  }
  return inputs;
}

// Copies the keys before `end`. The inputs are ordered by LSN, so the versions of a key ascend from one input to the
// next.
Status CompactionJob::copy(std::vector<MergeInput>& inputs, const Key& end, Lsn shadowed_from) {
  VersionFilter filter({index_.retention, &context_.interpreter, context_.limits.max_chain_records,
                        inputs.back().covers.last_lsn(), shadowed_from},
                       output_);
  while (const std::optional<Key> key = lowest_key(inputs, end)) {
    const bool is_owned = owns_key(context_.ownership, *key);
    for (MergeInput& input : inputs) {
      while (input.has_more() && input.key() == *key) {
        if (const EntryView& entry = input.cursor.entry();
            is_owned && input.covers.may_hold(*key, entry.position.lsn)) {
          HELIUM_ASSIGN(SharedBytes value, input.cursor.value());
          Version version{entry.position.lsn, entry.kind, entry.will_init, std::move(value)};
          HELIUM_TRY(input.covers.is_image() ? output_.add(*key, version)
                                             : filter.add(*key, std::move(version), input.share_id()));
        }
        HELIUM_TRY(input.cursor.next());
      }
    }
  }
  return filter.finish();
}

// Writes an image layer for the key partition. If the partition has grown too large, the image covers only its first
// keys. The remaining keys become a separate partition, which a later job handles.
Status CompactionJob::write_image(const KeyPartition& partition) {
  HELIUM_ASSIGN(const LiveBlocks live,
                context_.interpreter.live_blocks(size_keys_for(partition.keys), index_.compacted_lsn()));
  const uint64_t blocks = live.count(partition.keys, context_.ownership);
  const uint64_t max_weight = split_weight(blocks * kPageBytes);
  output_.begin(bounds());
  if (blocks == 0 && partition.keys.start.is_block()) return output_.end();
  prefetch_entries(context_.map, entries_for(partition.stack, index_.compacted_lsn()), partition.keys);
  Status added;
  std::optional<Key> remainder_start;
  HELIUM_TRY(
      context_.reader.scan_latest(partition.keys, index_.compacted_lsn(), [&](const Key& key, const Version& newest) {
        if (!live.contains(key) || !owns_key(context_.ownership, key)) return true;
        if (output_.entry_weight() >= max_weight)
          remainder_start = key;
        else
          added = add_to_image(key, newest);
        return added && !remainder_start;
      }));
  HELIUM_TRY(added);
  return remainder_start ? output_.end_before(*remainder_start) : output_.end();
}

Status CompactionJob::add_to_image(const Key& key, const Version& newest) {
  if (newest.kind != ValueKind::kRecord) return output_.add(key, newest);
  if (const Result<Bytes> page = context_.interpreter.page(key, index_.compacted_lsn())) {
    return output_.add(key, {newest.lsn, ValueKind::kImage, true, {nullptr, *page}});
  }
  // The page could not be reconstructed, so store its base version and WAL records in the image layer instead. Older
  // layers can then still be removed, and a later release may be able to redo the records.
  return context_.reader.for_each_version(key, Lsn(), index_.compacted_lsn(),
                                          [&](const Version& version) { return output_.add(key, version); });
}

}  // namespace helium::layer
