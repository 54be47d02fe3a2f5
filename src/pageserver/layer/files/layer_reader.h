// LayerReader looks up the keys of one read request in one layer file.
//
// It keeps the filter pages, the index leaf and the data blocks that it has used, so adjacent keys need no further
// access to the block cache or the disk. Keys may come in any order, but ascending order is fastest.
// The file must outlive the reader. Not thread safe. Errors: see layer_file.h.

#pragma once

#include <array>

#include "pageserver/layer/files/layer_file.h"
#include "pageserver/layer/version_query.h"

namespace helium::layer {

class LayerReader {
 public:
  // A sequential scan reads its keys in batches and should pass kBypass. Of the blocks that read_ahead() loads, only
  // the last is then added to the block cache, because the scan's next batch begins in that block.
  explicit LayerReader(const LayerFile& file, Caching caching = Caching::kInsert) : file_(file), caching_(caching) {}

  // Checks the key filter. False means that the layer has no version of the key, and true that it probably has one.
  Result<bool> may_contain(uint64_t key_hash);
  // Prefetches the data blocks that contain the given (key, LSN) pairs, combining nearby blocks into one read. Returns
  // only retryable errors (see is_retryable()). Damage is reported later, by the read that needs the block.
  Status read_ahead(std::span<const Position> positions);
  // Starts to download those of these data blocks that are only in the object store. Returns true if there are any.
  Result<bool> prefetch(std::span<const Position> positions);
  // Appends the versions that match the query to `found`, newest first. Returns true if the query needs no older
  // versions (VersionQuery::ends_at()), so that older layers need not be searched.
  Result<bool> collect(const VersionQuery& query, std::vector<Version>& found);

 private:
  struct FilterPage {
    uint32_t page_no = 0;
    BlockCache::Block bytes;
  };
  struct PinnedBlock {
    BlockRef ref;
    BlockCache::Block bytes;  // null until the block has been read
  };

  Status find_in_index(const LayerHeader& header, const Position& position);  // stores the result in place_
  Status choose_blocks(std::span<const Position> positions);
  Status read_coalesced(std::span<PinnedBlock> blocks);
  Result<BlockCache::Block> data_block(const LayerHeader& header, const BlockRef& ref) const;

  const LayerFile& file_;
  const Caching caching_;
  std::array<FilterPage, 4> filter_pages_;  // indexed by page number modulo 4
  LayerFile::IndexPosition place_;
  std::vector<PinnedBlock> blocks_;  // sorted by offset
};

}  // namespace helium::layer
