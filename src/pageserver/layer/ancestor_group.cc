#include "pageserver/layer/ancestor_group.h"

#include <bit>

#include "pageserver/layer/compaction/history.h"
#include "pageserver/layer/format/key_filter.h"
#include "pageserver/layer/read_tier.h"

namespace helium::layer {
namespace {

// A summary has a combined filter, these two masks with one bit for each member, and a raw data block with the copies.
struct SummaryMasks {
  uint32_t always_searched;
  uint32_t copied;
};
constexpr size_t kCopiesOffset = kCombinedFilterSize + sizeof(SummaryMasks);
constexpr size_t kCopiedBytesPerAncestor = 32 << 10;
// A missing summary is built after this many reads. The number doubles each time, in case the cache keeps evicting it.
constexpr uint32_t kReadsBeforeSummary = 4;
// A summary is replaced after this many reads, to take advantage of new image layers and of downloaded files.
constexpr uint32_t kReadsPerSummary = 16384;
constexpr size_t kKeysPerFilterPage = kFilterLines * kFilterLineSize * 8 / kFilterBitsPerKey;

// In the block cache, summaries have consecutive offsets in one file. That spreads them evenly over its shards, each of
// which has room for only a few.
const uint64_t kSummariesFileId = BlockCache::new_file_id();
std::atomic<uint64_t> next_summary_offset{0};

bool summarize_memory(const MemLayer& layer, MutableByteView summary, uint32_t bit) {
  std::vector<uint64_t> hashes;
  for (MemLayer::Iterator keys(layer); keys.valid(); keys.next()) {
    if (hashes.size() == kKeysPerFilterPage) return false;
    hashes.push_back(keys.key().hash());
  }
  if (!hashes.empty()) add_to_combined_filter(summary, build_filter(hashes), bit);
  return true;
}

using CopiedVersions = std::vector<std::pair<Key, Version>>;

// Returns all versions of blocks in `layout`, which has only deltas, or nullopt if there are too many.
Result<std::optional<CopiedVersions>> read_block_versions(const LayerMap& map, const Layout& layout) {
  std::vector<const LayoutEntry*> deltas;
  layout.for_each_entry([&](const LayoutEntry& delta) { deltas.push_back(&delta); });
  CopiedVersions versions;
  size_t bytes = 0;
  for (const LayoutEntry* delta : deltas) {
    const KeyRange keys = delta->covers.keys.intersect({KeyRange::all_of(KeyKind::kSlruBlock).start, Key::max()});
    if (keys.empty()) continue;
    LayerCursor cursor(map.file_of(*delta), Caching::kBypass);
    HELIUM_TRY(cursor.seek({keys.start, Lsn()}));
    while (cursor.valid() && cursor.entry().position.key < keys.end) {
      const EntryView& entry = cursor.entry();
      if ((bytes += kEntryHeaderSize + entry.value_size) > kCopiedBytesPerAncestor) return std::nullopt;
      if (delta->covers.lsns.contains(entry.position.lsn)) {
        HELIUM_ASSIGN(SharedBytes value, cursor.value());
        versions.emplace_back(entry.position.key,
                              Version{entry.position.lsn, entry.kind, entry.will_init, std::move(value)});
      }
      HELIUM_TRY(cursor.next());
    }
  }
  return versions;
}

struct SummaryBuilder {
  Bytes summary = Bytes(kCopiesOffset);
  SummaryMasks masks{};
  CopiedVersions copies;

  // Adds the ancestor's keys, and possibly its versions. Returns false if every read must search the ancestor.
  Result<bool> add(const VisibleAncestor& ancestor, uint32_t bit);
  BlockCache::Block finish();
};

Result<bool> SummaryBuilder::add(const VisibleAncestor& ancestor, uint32_t bit) {
  // Load the settled LSN before taking the snapshot, so that the snapshot has all versions up to that LSN.
  const Lsn settled_lsn = ancestor.state->settled_lsn();
  const std::shared_ptr<const StoreSnapshot> snapshot = ancestor.state->snapshot();
  const TimelineIndex& index = snapshot->map->index;
  if (std::max(settled_lsn, index.disk_consistent_lsn) < ancestor.upto_lsn) return false;
  if (!index.ancestor || !check_retained(index, index.retention, KeyRange::all(), ancestor.upto_lsn)) return false;

  const Layout visible = index.layout.visible_at(ancestor.upto_lsn);
  for (const KeyPartition& partition : visible.partitions)
    if (partition.top_deltas() != partition.stack.size()) return false;
  for (const LayerDesc& layer : visible.layers()) {
    const LayerFile& file = *snapshot->map->files.at(layer.identity());
    if (file.bytes().local_bytes() != layer.file_size) return false;
    HELIUM_ASSIGN(const BlockCache::Block filter, file.single_filter_page());
    if (!filter) return false;
    add_to_combined_filter(summary, *filter, bit);
  }
  if (ancestor.upto_lsn > index.disk_consistent_lsn) {
    for (const auto& layer : snapshot->frozen)
      if (!summarize_memory(*layer, summary, bit)) return false;
    return summarize_memory(*snapshot->open, summary, bit);
  }
  HELIUM_ASSIGN(std::optional<CopiedVersions> versions, read_block_versions(*snapshot->map, visible));
  if (versions) {
    std::ranges::move(*versions, std::back_inserter(copies));
    masks.copied |= bit;
  }
  return true;
}

BlockCache::Block SummaryBuilder::finish() {
  std::vector<std::pair<Position, const Version*>> sorted;
  sorted.reserve(copies.size());
  for (const auto& [key, version] : copies) sorted.emplace_back(Position{key, version.lsn}, &version);
  std::ranges::sort(sorted);
  DataBlockBuilder block;
  for (const auto& [position, version] : sorted) block.add(position, version->kind, version->will_init, version->bytes);
  if (block.empty()) masks.copied = 0;
  const ByteView raw = block.empty() ? ByteView() : block.finish();
  summary.reserve(kCopiesOffset + raw.size());
  summary.insert(summary.end(), raw.begin(), raw.end());
  store(&summary[kCombinedFilterSize], masks);
  return std::make_shared<const Bytes>(std::move(summary));
}

}  // namespace

AncestorGroup::AncestorGroup(std::vector<VisibleAncestor> members, BlockCache& cache)
    : members_(std::move(members)),
      cache_(cache),
      cache_offset_(next_summary_offset++),
      reads_before_build_(kReadsBeforeSummary) {
  CHECK(!members_.empty() && members_.size() <= 32);
}

BlockCache::Block AncestorGroup::find_or_build_summary() const {
  BlockCache::Block cached = cache_.find(kSummariesFileId, cache_offset_);
  // A summary that has been used this often was worth its cost, even if the cache drops it later.
  if (cached && reads_since_build_ == 256) reads_before_build_ = kReadsBeforeSummary;
  if (++reads_since_build_ < (cached ? kReadsPerSummary : reads_before_build_.load())) return cached;
  const uint32_t reads = reads_since_build_.exchange(0);
  SummaryBuilder builder{};
  for (size_t i = 0; i < members_.size(); ++i) {
    const Result<bool> is_summarized = builder.add(members_[i], 1u << i);
    if (!is_summarized && !ReadTierLimit::includes(ReadTier::kDisk)) {
      reads_since_build_ = reads;  // The caller retries the read on a thread that may wait for the disk.
      return cached;
    }
    if (!is_summarized.value_or(false)) builder.masks.always_searched |= 1u << i;
  }
  reads_before_build_ = cached ? kReadsBeforeSummary : std::min(2 * reads_before_build_, kReadsPerSummary);
  const BlockCache::Block built = builder.finish();
  cache_.insert(kSummariesFileId, cache_offset_, built);
  return built;
}

Status AncestorGroup::search(VectoredRead& read,
                             const std::function<Status(const VisibleAncestor&)>& search_member) const {
  const uint32_t all = UINT32_MAX >> (32 - members_.size());
  const BlockCache::Block summary = find_or_build_summary();
  auto [pending, copied] = summary ? load<SummaryMasks>(&(*summary)[kCombinedFilterSize]) : SummaryMasks{all, 0};
  for (const KeyRead& key : read.keys()) {
    if (!summary || !key.needs_versions_at(members_.front().upto_lsn)) continue;
    pending |= is_writable_after_settle(key.key) ? all : sets_that_may_contain(*summary, key.hash);
    if (!key.key.is_block()) copied = 0;
  }
  while (pending != 0) {
    const VisibleAncestor& first = members_[std::countr_zero(pending)];
    if (!read.needs_versions_at(first.upto_lsn)) break;
    // The copies replace all members before the next one that must be searched itself.
    const size_t position = std::countr_zero(pending & ~copied);
    const VisibleAncestor* searched = position < members_.size() ? &members_[position] : nullptr;
    if (searched != &first)
      read.search(summary, DataBlock(ByteView(*summary).subspan(kCopiesOffset)), searched ? searched->upto_lsn : Lsn(),
                  first.upto_lsn);
    if (searched == nullptr || !read.needs_versions_at(searched->upto_lsn)) break;
    HELIUM_TRY(search_member(*searched));
    pending &= ~1u << position;
  }
  return {};
}

}  // namespace helium::layer
