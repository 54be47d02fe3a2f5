#include "pageserver/layer/files/layer_file.h"

#include <fmt/format.h>

#include "common/base/check.h"
#include "common/base/threads/mutex.h"
#include "pageserver/layer/compaction/background.h"
#include "pageserver/layer/format/key_filter.h"
#include "pageserver/layer/files/layer_reader.h"
#include "pageserver/layer/read_tier.h"

namespace helium::layer {

bool LayerFile::is_in_data_section(const LayerHeader& header, const BlockRef& ref) {
  return ref.offset >= kLayerHeaderSize && ref.size > kBlockHeaderSize && ref.offset <= header.index_offset &&
         ref.size <= header.index_offset - ref.offset;
}

Result<Bytes> LayerFile::open_data_block(ByteView sealed, uint64_t offset) {
  HELIUM_ASSIGN(Bytes raw, unseal_block(sealed, offset));
  HELIUM_TRY(DataBlock::validate(raw, offset));
  return raw;
}

LayerFile::LayerFile(std::shared_ptr<const LayerContext> layer_context, const LayerDesc& desc, bool is_local)
    : cache_(layer_context->cache),
      desc_(desc),
      bytes_(std::move(layer_context), layer_name(desc), desc.file_size, is_local),
      file_id_(BlockCache::new_file_id()) {}

LayerFile::LayerFile(std::shared_ptr<Disk> disk, std::shared_ptr<BlockCache> cache, const std::filesystem::path& dir,
                     const LayerDesc& desc)
    : LayerFile(std::make_shared<LayerContext>(LayerContext{std::move(disk), dir.string(), std::move(cache)}), desc,
                true) {}

std::string LayerFile::error_context(const char* part, uint64_t offset) const {
  return fmt::format("read layer '{}': {} at {}", bytes_.path(), part, offset);
}

template <typename Decode>
Result<BlockCache::Block> LayerFile::load_part(const char* part, uint64_t offset, size_t size, Caching caching,
                                               const Decode& decode, BlockCache::Part part_of_cache,
                                               CachePriority use) const {
  if (auto block = cache_->find(file_id_, offset, use, part_of_cache)) return block;
  Result<Bytes> bytes = bytes_.read(offset, size, decode);
  if (!bytes) return fail(std::move(bytes).error().context(error_context(part, offset)));
  auto block = std::make_shared<const Bytes>(std::move(*bytes));
  if (caching == Caching::kInsert) cache_->insert(file_id_, offset, block, use, part_of_cache);
  return block;
}

// The header says where the index begins, but waiting for it would cost a round trip. The index has 38 bytes for each
// block of 4 to 8 kB, and the filter 10 bits for each key. If the estimate is too low, a read fetches the rest.
void LayerFile::prefetch_index() const {
  const bool has_header = header_loaded_.load(std::memory_order_acquire);
  const uint64_t estimate = desc_.weight / (range().is_image() ? 192 : 48) + 2 * kIndexPageSize + kFilterPageSize;
  const uint64_t begin =
      has_header ? (*loaded_header())->index_offset : desc_.file_size - std::min(estimate, desc_.file_size);
  bytes_.prefetch(begin, desc_.file_size - begin, PrefetchThreads::kLookup);
  if (!has_header) bytes_.prefetch(0, kLayerHeaderSize, PrefetchThreads::kLookup);
}

Result<LayerHeader> LayerFile::header() const {
  HELIUM_ASSIGN(const LayerHeader* header, loaded_header());
  return *header;
}

Result<const LayerHeader*> LayerFile::loaded_header() const {
  if (header_loaded_.load(std::memory_order_acquire)) return &header_;
  if (ReadTierLimit::includes(ReadTier::kObjectStore)) prefetch_index();
  // The header is read without the lock, so that a thread with a ReadTierLimit never waits for another thread's fetch.
  LayerHeader header;
  HELIUM_TRY(load_part(
      "header", 0, kLayerHeaderSize, Caching::kBypass,
      [&](Bytes& bytes) -> Status {
        HELIUM_ASSIGN(header, decode_layer_header(bytes));
        if (header.range == desc_.range && header.file_size == desc_.file_size) return {};
        return fail(ErrorCode::kCorrupt, "range or size does not match the timeline index");
      },
      BlockCache::kIndex));
  const MutexLock lock(mutex_);
  if (!header_loaded_.load(std::memory_order_relaxed)) header_ = header;
  header_loaded_.store(true, std::memory_order_release);
  return &header_;
}

Result<BlockCache::Block> LayerFile::index_page(const LayerHeader& header, uint32_t page_no) const {
  return load_part(
      "index page", header.index_offset + uint64_t{page_no} * kIndexPageSize, kIndexPageSize, Caching::kInsert,
      [&](Bytes& page) { return IndexPage::validate(page, page_no); }, BlockCache::kIndex);
}

Result<BlockCache::Block> LayerFile::filter_page(const LayerHeader& header, uint32_t page_no) const {
  return load_part(
      "key filter", header.filter_offset + uint64_t{page_no} * kFilterPageSize, kFilterPageSize, Caching::kInsert,
      [&](Bytes& page) { return validate_filter_page(page, page_no); }, BlockCache::kIndex);
}

Result<BlockCache::Block> LayerFile::data_block(const LayerHeader& header, const BlockRef& ref, Caching caching) const {
  if (!is_in_data_section(header, ref))
    return fail(ErrorCode::kCorrupt, error_context("data block", ref.offset) + ": block is outside the data section");
  const auto decode = [&](Bytes& block) -> Status {
    HELIUM_ASSIGN(block, open_data_block(block, ref.offset));
    return {};
  };
  return load_part("data block", ref.offset, ref.size, caching, decode, BlockCache::kData,
                   is_in_background_mode() ? CachePriority::kLowPriority : CachePriority::kNormal);
}

Result<uint64_t> LayerFile::offset_of(const Key& key) const {
  HELIUM_ASSIGN(const LayerHeader* header, loaded_header());
  HELIUM_ASSIGN(const IndexPosition place, find_in_index(*header, {key, Lsn()}));
  if (!place.page) return kLayerHeaderSize;
  const BlockRef block = IndexPage(*place.page).block(place.slot);
  return block.offset + block.size;
}

Result<LayerFile::IndexPosition> LayerFile::find_in_index(const LayerHeader& header, const Position& position) const {
  uint32_t page_no = header.index_pages - 1;
  for (uint32_t level = header.index_levels; level-- > 0;) {
    HELIUM_ASSIGN(BlockCache::Block block, index_page(header, page_no));
    const IndexPage page(*block);
    if (page.level() != level) {
      return fail(ErrorCode::kCorrupt,
                  error_context("index page", header.index_offset + uint64_t{page_no} * kIndexPageSize) +
                      ": page level does not match its parent page");
    }
    const size_t up_to = page.count_up_to(position);
    if (up_to == 0) return IndexPosition{};
    if (level == 0) return IndexPosition{std::move(block), page_no, up_to - 1};
    page_no = page.child_page(up_to - 1);
  }
  CHECK(!"an index has at least one level");
  return IndexPosition{};
}

Result<LayerFile::IndexPosition> LayerFile::first_index_position(const LayerHeader& header) const {
  HELIUM_ASSIGN(BlockCache::Block block, index_page(header, 0));
  if (!IndexPage(*block).is_leaf())
    return fail(ErrorCode::kCorrupt,
                error_context("index page", header.index_offset) + ": first index page is not a leaf");
  return IndexPosition{std::move(block), 0, 0};
}

Result<bool> LayerFile::move_to_previous_block(const LayerHeader& header, IndexPosition& place) const {
  if (place.slot > 0) {
    --place.slot;
    return true;
  }
  if (place.page_no == 0) return false;
  HELIUM_ASSIGN(place.page, index_page(header, place.page_no - 1));
  if (!IndexPage(*place.page).is_leaf()) {
    return fail(ErrorCode::kCorrupt,
                error_context("index page", header.index_offset) + ": leaf pages are not contiguous");
  }
  --place.page_no;
  place.slot = IndexPage(*place.page).count() - 1;
  return true;
}

Result<bool> LayerFile::move_to_next_block(const LayerHeader& header, IndexPosition& place) const {
  if (place.slot + 1 < IndexPage(*place.page).count()) {
    ++place.slot;
    return true;
  }
  if (place.page_no + 1 >= header.index_pages) return false;
  HELIUM_ASSIGN(BlockCache::Block page, index_page(header, place.page_no + 1));
  if (!IndexPage(*page).is_leaf()) return false;
  place = {std::move(page), place.page_no + 1, 0};
  return true;
}

Result<SharedBytes> LayerFile::value_of(const LayerHeader& header, const BlockCache::Block& block,
                                        const EntryView& entry) const {
  if (!entry.reference) return SharedBytes(block, entry.value);
  BlockCache::Block target = block;
  if (entry.reference->block.size != 0) {
    HELIUM_ASSIGN(target, data_block(header, entry.reference->block));
  }
  Result<ByteView> value = DataBlock(*target).value_at(entry.reference->value_offset, entry.value_size);
  if (!value) return fail(std::move(value).error().context(error_context("data block", entry.reference->block.offset)));
  // Without the copy, each small version of one key could keep a different block in memory.
  return target == block ? SharedBytes(block, *value) : SharedBytes::copy_of(*value);
}

Result<BlockCache::Block> LayerFile::single_filter_page() const {
  HELIUM_ASSIGN(const LayerHeader* header, loaded_header());
  if (header->filter_pages != 1) return nullptr;
  return filter_page(*header, 0);
}

Status LayerFile::verify() const {
  HELIUM_ASSIGN(const LayerHeader header, this->header());
  for (uint32_t i = 0; i < header.index_pages; ++i) HELIUM_TRY(index_page(header, i));
  for (uint32_t i = 0; i < header.filter_pages; ++i) HELIUM_TRY(filter_page(header, i));
  const auto corrupt = [this](const char* what) {
    return fail(ErrorCode::kCorrupt, fmt::format("read layer '{}': {}", bytes_.path(), what));
  };

  HELIUM_ASSIGN(IndexPosition place, first_index_position(header));
  uint64_t expected_offset = kLayerHeaderSize;
  uint64_t entry_count = 0;
  uint64_t key_count = 0;
  Position last;
  LayerReader reader(*this);
  for (bool more = true; more;) {
    const IndexPage page(*place.page);
    const BlockRef ref = page.block(place.slot);
    if (ref.offset != expected_offset) return corrupt("data blocks are not contiguous");
    expected_offset += ref.size;
    HELIUM_ASSIGN(const BlockCache::Block block, data_block(header, ref));
    const DataBlock entries(*block);
    if (entries.entry(0).position != page.position(place.slot))
      return corrupt("first entry of a data block does not match the index");
    HELIUM_ASSIGN(const IndexPosition found, find_in_index(header, page.position(place.slot)));
    if (!found.page || found.page_no != place.page_no || found.slot != place.slot) {
      return corrupt("a data block is not reachable from the index root");
    }
    for (size_t i = 0; i < entries.count(); ++i) {
      const EntryView entry = entries.entry(i);
      if (!range().may_hold(entry.position.key, entry.position.lsn)) {
        return corrupt("a version is outside the layer's range");
      }
      if (entry_count > 0 && !(last < entry.position)) return corrupt("data blocks are not sorted");
      if (entry_count == 0 || entry.position.key != last.key) {
        ++key_count;
        HELIUM_ASSIGN(const bool in_filter, reader.may_contain(entry.position.key.hash()));
        if (!in_filter) return corrupt("a key is missing from the key filter");
      }
      HELIUM_TRY(value_of(header, block, entry));
      last = entry.position;
      ++entry_count;
    }
    HELIUM_ASSIGN(more, move_to_next_block(header, place));
  }
  if (expected_offset != header.index_offset || entry_count != header.entry_count || key_count != header.key_count) {
    return corrupt("counts in the header do not match the content");
  }
  return {};
}

Status LayerCursor::seek(const Position& from) {
  block_ = nullptr;
  HELIUM_ASSIGN(header_, file_->header());
  HELIUM_ASSIGN(place_, file_->find_in_index(header_, from));
  if (!place_.page) {
    HELIUM_ASSIGN(place_, file_->first_index_position(header_));
  }
  HELIUM_TRY(load_block());
  entry_index_ = DataBlock(*block_).lower_bound(from);
  return skip_to_entry();
}

Status LayerCursor::load_block() {
  HELIUM_ASSIGN(block_, file_->data_block(header_, IndexPage(*place_.page).block(place_.slot), caching_));
  return {};
}

Status LayerCursor::skip_to_entry() {
  if (entry_index_ == DataBlock(*block_).count()) {
    block_ = nullptr;
    HELIUM_ASSIGN(const bool moved, file_->move_to_next_block(header_, place_));
    if (!moved) return {};
    HELIUM_TRY(load_block());
    entry_index_ = 0;
  }
  entry_ = DataBlock(*block_).entry(entry_index_);
  return {};
}

Result<SharedBytes> LayerCursor::value() const { return file_->value_of(header_, block_, entry_); }

ValueRef LayerCursor::value_location() const {
  const BlockRef current_block = IndexPage(*place_.page).block(place_.slot);
  if (!entry_.reference) return {current_block, entry_.value_offset};
  return {entry_.reference->block.size == 0 ? current_block : entry_.reference->block, entry_.reference->value_offset};
}

Status LayerCursor::next() {
  CHECK(valid());
  ++entry_index_;
  return skip_to_entry();
}

}  // namespace helium::layer
