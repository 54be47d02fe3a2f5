#include "pageserver/layer/files/layer_reader.h"

#include <algorithm>

#include "pageserver/layer/format/key_filter.h"

namespace helium::layer {
namespace {

constexpr uint64_t kCoalescedGapBytes = 16 << 10, kCoalescedReadBytes = 256 << 10;

uint64_t end_of(const BlockRef& ref) { return ref.offset + ref.size; }

}  // namespace

Result<bool> LayerReader::may_contain(uint64_t key_hash) {
  HELIUM_ASSIGN(const LayerHeader* header, file_.loaded_header());
  const uint32_t page_no = filter_page_of(key_hash, header->filter_pages);
  FilterPage& page = filter_pages_[page_no % filter_pages_.size()];
  if (!page.bytes || page.page_no != page_no) {
    HELIUM_ASSIGN(page.bytes, file_.filter_page(*header, page_no));
    page.page_no = page_no;
  }
  return filter_may_contain(*page.bytes, key_hash, header->filter_pages);
}

// Finds the data block for the (key, LSN) in `position`, reusing the index leaf page of the previous lookup if
// possible. If the search ends at the last entry of that leaf, the right block may be in a later leaf, so it searches
// again from the root.
Status LayerReader::find_in_index(const LayerHeader& header, const Position& position) {
  if (place_.page) {
    const IndexPage leaf(*place_.page);
    if (const size_t up_to = leaf.count_up_to(position); up_to > 0 && up_to < leaf.count()) {
      place_.slot = up_to - 1;
      return {};
    }
  }
  HELIUM_ASSIGN(place_, file_.find_in_index(header, position));
  return {};
}

Status LayerReader::choose_blocks(std::span<const Position> positions) {
  HELIUM_ASSIGN(const LayerHeader* header, file_.loaded_header());
  blocks_.reserve(positions.size());
  for (const Position& position : positions) {
    HELIUM_TRY(find_in_index(*header, position));
    if (!place_.page) continue;
    const BlockRef ref = IndexPage(*place_.page).block(place_.slot);
    if (LayerFile::is_in_data_section(*header, ref)) blocks_.push_back({ref, nullptr});
  }
  std::ranges::sort(blocks_, {}, [](const PinnedBlock& block) { return block.ref.offset; });
  blocks_.erase(std::ranges::unique(blocks_, {}, &PinnedBlock::ref).begin(), blocks_.end());
  for (PinnedBlock& block : blocks_) {
    block.bytes = file_.cache_->find(file_.file_id_, block.ref.offset);
    // A sequential scan (kBypass) caches only the last block of each batch, which can be the first block of this one.
    // If any block after the first is not cached, the remaining ones probably are not either, so stop looking them up.
    if (caching_ == Caching::kBypass && !block.bytes && &block != blocks_.data()) break;
  }
  return {};
}

Result<bool> LayerReader::prefetch(std::span<const Position> positions) {
  blocks_.clear();
  HELIUM_TRY(choose_blocks(positions));
  bool is_missing = false;
  for (const PinnedBlock& block : blocks_)
    if (!block.bytes) is_missing |= file_.bytes_.prefetch(block.ref.offset, block.ref.size, PrefetchThreads::kLookup);
  return is_missing;
}

Status LayerReader::read_ahead(std::span<const Position> positions) {
  blocks_.clear();
  Status status = choose_blocks(positions);
  if (!status) blocks_.clear();
  for (size_t first = 0, end = 1; status && first < blocks_.size(); first = end++) {
    if (blocks_[first].bytes) continue;
    const auto can_coalesce = [&](const PinnedBlock& next) {
      const uint64_t before = end_of(blocks_[end - 1].ref);
      return !next.bytes && next.ref.offset >= before && next.ref.offset - before <= kCoalescedGapBytes &&
             end_of(next.ref) - blocks_[first].ref.offset <= kCoalescedReadBytes;
    };
    while (end < blocks_.size() && can_coalesce(blocks_[end])) ++end;
    status = read_coalesced(std::span(blocks_).subspan(first, end - first));
  }
  return status || is_retryable(status.error()) ? status : Status();
}

// Loads several nearby data blocks with a single read. If there is only one block, it does nothing: collect() reads
// that block later, and falls back to the object store if the local copy is damaged.
Status LayerReader::read_coalesced(std::span<PinnedBlock> blocks) {
  if (blocks.size() < 2) return {};
  const uint64_t begin = blocks.front().ref.offset;
  HELIUM_ASSIGN(const Bytes bytes,
                file_.bytes_.read(begin, end_of(blocks.back().ref) - begin, [](Bytes&) { return Status(); }));
  for (PinnedBlock& block : blocks) {
    const ByteView sealed = ByteView(bytes).subspan(block.ref.offset - begin, block.ref.size);
    HELIUM_ASSIGN(Bytes raw, LayerFile::open_data_block(sealed, block.ref.offset));
    if (raw.size() > kCoalescedReadBytes) continue;  // collect() reads such blocks one at a time, to bound the memory.
    block.bytes = std::make_shared<const Bytes>(std::move(raw));
    if (caching_ == Caching::kInsert || &block == &blocks_.back())
      file_.cache_->insert(file_.file_id_, block.ref.offset, block.bytes);
  }
  return {};
}

Result<BlockCache::Block> LayerReader::data_block(const LayerHeader& header, const BlockRef& ref) const {
  const auto pinned =
      std::ranges::lower_bound(blocks_, ref.offset, {}, [](const PinnedBlock& block) { return block.ref.offset; });
  if (pinned != blocks_.end() && pinned->ref == ref && pinned->bytes) return pinned->bytes;
  // The block with the key's newest version is always cached, because it may also contain the next key of a scan.
  const bool has_newest = ref == IndexPage(*place_.page).block(place_.slot);
  return file_.data_block(header, ref, has_newest ? Caching::kInsert : caching_);
}

Result<bool> LayerReader::collect(const VersionQuery& query, std::vector<Version>& found) {
  HELIUM_ASSIGN(const LayerHeader* header, file_.loaded_header());
  const Position newest{query.key, query.at};
  HELIUM_TRY(find_in_index(*header, newest));
  if (!place_.page) return false;
  for (LayerFile::IndexPosition place = place_;;) {
    HELIUM_ASSIGN(const BlockCache::Block block, data_block(*header, IndexPage(*place.page).block(place.slot)));
    const DataBlock entries(*block);
    for (size_t i = entries.upper_bound(newest); i-- > 0;) {
      const EntryView entry = entries.entry(i);
      if (entry.position.key != query.key || entry.position.lsn <= query.after) return false;
      // A page that was loaded row by row has dozens of records, and this is the innermost loop of its read.
      if (found.size() == 4) found.reserve(found.size() + std::min<size_t>(i + 1, 128));
      found.emplace_back(entry.position.lsn, entry.kind, entry.will_init, SharedBytes(block, entry.value));
      if (entry.reference) {
        HELIUM_ASSIGN(found.back().bytes, file_.value_of(*header, block, entry));
      }
      if (query.ends_at(found.back())) return true;
    }
    HELIUM_ASSIGN(const bool moved, file_.move_to_previous_block(*header, place));
    if (!moved) return false;
  }
}

}  // namespace helium::layer
