// LayerReader: one read's way through a layer file, key after key.
//
// It holds on to the filter pages, the leaf and the data blocks that it has used, so that neighbouring keys ask neither the block
// cache nor the disk for them again. Keys may come in any order; ascending ones are quickest.
// Ownership: the file outlives it. Threads: one. Errors: those of layer_file.h.

#pragma once

#include <array>

#include "layer/layer_file.h"
#include "layer/version_query.h"

namespace helium::layer {

class LayerReader {
 public:
  // kPassBy, for a part of a scan: of the blocks that are read ahead the cache gets only the last, with which the next part begins.
  explicit LayerReader(const LayerFile& file, Caching caching = Caching::kKeep) : file_(file), caching_(caching) {}

  // False: no version of the key in here. True: probably there is one.
  Result<bool> may_contain(uint64_t key_hash);
  // Of the data blocks that have these positions, those that lie close together come by one read. Damage is left to who needs
  // the block. Errors: only those that may_pass().
  Status read_ahead(std::span<const Position> positions);
  // Appends the versions that the query wants, newest first. True: the last one ends the query.
  Result<bool> collect(const VersionQuery& query, std::vector<Version>& found);

 private:
  struct FilterPage {
    uint32_t page_no = 0;
    BlockCache::Block bytes;
  };
  struct HeldBlock {
    BlockRef ref;
    BlockCache::Block bytes;  // empty: not read yet
  };

  Status find_place(const LayerHeader& header, const Position& position);  // into place_
  Status choose_blocks(std::span<const Position> positions);
  Status read_joined(std::span<HeldBlock> blocks);
  Result<BlockCache::Block> data_block(const LayerHeader& header, const BlockRef& ref) const;

  const LayerFile& file_;
  const Caching caching_;
  std::array<FilterPage, 4> filter_pages_;  // by page number modulo 4
  LayerFile::Place place_;
  std::vector<HeldBlock> blocks_;  // by ascending offset
};

}  // namespace helium::layer
