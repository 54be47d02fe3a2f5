// LayerFile is a handle to one immutable layer file, whether it is local or in the object store (layer_bytes.h).
//
// The handle gets the range and the size from the timeline's index, and accesses the file only when a read needs it. It
// reads the header on first use. For each key it then reads one filter page, one path through the index and one data
// block (layer_reader.h). Blocks go through the BlockCache. No file stays open between reads, so thousands of layers
// need no file descriptors.
// Ownership: layer maps (layer_map.h) and running reads hold a shared_ptr. A layer that a newer map no longer lists
// therefore stays readable until the last read has finished.
// Thread safety: all const functions are safe from any thread. A LayerCursor belongs to one thread.
// Errors: kCorrupt, kTruncated, kUnsupportedVersion and kIo, with the file name and the offset. A missing file is
// kCorrupt. Data that is missing or damaged on the local disk is fetched from the object store, whose errors are passed
// on.

#pragma once

#include <atomic>
#include <filesystem>
#include <memory>
#include <vector>

#include "common/base/threads/mutex.h"
#include "pageserver/layer/files/block_cache.h"
#include "pageserver/layer/format/data_block.h"
#include "common/io/disk.h"
#include "pageserver/layer/format/index_page.h"
#include "pageserver/layer/files/layer_bytes.h"
#include "pageserver/layer/format/layer_header.h"

namespace helium::layer {

// Whether a read adds blocks to the block cache. kBypass bypasses it, so that reading a whole file evicts nothing.
enum class Caching { kInsert, kBypass };

class LayerFile {
 public:
  // `is_local` is true if the local directory has the whole file.
  LayerFile(std::shared_ptr<const LayerContext> layer_context, const LayerDesc& desc, bool is_local);
  // Creates a handle for a file that exists only in a local directory.
  LayerFile(std::shared_ptr<Disk> disk, std::shared_ptr<BlockCache> cache, const std::filesystem::path& dir,
            const LayerDesc& desc);

  const LayerDesc& desc() const { return desc_; }
  const LayerRange& range() const { return desc_.range; }
  LayerBytes& bytes() const { return bytes_; }

  // Returns the approximate file offset of the key's versions. Reads only the index.
  Result<uint64_t> offset_of(const Key& key) const;

  // Starts to download the header, the index and the key filter, if they are only in the object store.
  void prefetch_index() const;
  // Returns the header, which is read and validated on first use.
  Result<LayerHeader> header() const;

  // Returns the key filter (key_filter.h) if it has only one page, and otherwise null.
  Result<BlockCache::Block> single_filter_page() const;

  // Reads and checks every byte and every reference of the file.
  Status verify() const;

 private:
  friend class LayerCursor;
  friend class LayerReader;

  // The position of a data block in the index. It can be moved to the adjacent blocks.
  struct IndexPosition {
    BlockCache::Block page;  // The leaf page of the index that refers to the data block.
    uint32_t page_no = 0;
    size_t slot = 0;
  };

  Result<const LayerHeader*> loaded_header() const;
  Result<BlockCache::Block> index_page(const LayerHeader& header, uint32_t page_no) const;
  Result<BlockCache::Block> filter_page(const LayerHeader& header, uint32_t page_no) const;
  Result<BlockCache::Block> data_block(const LayerHeader& header, const BlockRef& ref,
                                       Caching caching = Caching::kInsert) const;
  // Returns a part of the file from the cache, or reads it and validates it with `decode`.
  template <typename Decode>
  Result<BlockCache::Block> load_part(const char* part, uint64_t offset, size_t size, Caching caching,
                                      const Decode& decode, BlockCache::Part part_of_cache,
                                      CachePriority use = CachePriority::kNormal) const;
  static bool is_in_data_section(const LayerHeader& header, const BlockRef& ref);
  static Result<Bytes> open_data_block(ByteView sealed, uint64_t offset);

  // Finds the last data block that begins at or before the (key, LSN) in `position`. If all blocks begin after it, the
  // `page` field of the result is null.
  Result<IndexPosition> find_in_index(const LayerHeader& header, const Position& position) const;
  Result<IndexPosition> first_index_position(const LayerHeader& header) const;
  // Move `place` to the previous or the next data block. Return false if there is none.
  Result<bool> move_to_previous_block(const LayerHeader& header, IndexPosition& place) const;
  Result<bool> move_to_next_block(const LayerHeader& header, IndexPosition& place) const;
  Result<SharedBytes> value_of(const LayerHeader& header, const BlockCache::Block& block, const EntryView& entry) const;

  std::string error_context(const char* part, uint64_t offset) const;

  const std::shared_ptr<BlockCache> cache_;
  const LayerDesc desc_;
  mutable LayerBytes bytes_;
  const uint64_t file_id_;
  mutable Mutex mutex_;
  mutable std::atomic<bool> header_loaded_{false};  // once true, header_ is constant and may be read without mutex_
  mutable LayerHeader header_ GUARDED_BY(mutex_);
};

// Iterates over the versions of a layer in ascending (key, LSN) order. Pins one data block and one index page.
class LayerCursor {
 public:
  explicit LayerCursor(std::shared_ptr<const LayerFile> file, Caching caching = Caching::kInsert)
      : file_(std::move(file)), caching_(caching) {}

  Status seek(const Position& from);  // moves to the first version at or after `from`
  bool valid() const { return block_ != nullptr; }
  const EntryView& entry() const { return entry_; }  // requires valid()
  Result<SharedBytes> value() const;
  // Returns where the current version's value is stored in the file. Versions that share one stored value have the same
  // location.
  ValueRef value_location() const;
  Status next();

 private:
  Status load_block();
  // Loads entry number entry_index_ of the current data block. If that is past the block's end, moves on to the next
  // block.
  Status skip_to_entry();

  std::shared_ptr<const LayerFile> file_;
  Caching caching_;
  LayerHeader header_;
  LayerFile::IndexPosition place_;
  BlockCache::Block block_;
  size_t entry_index_ = 0;
  EntryView entry_;
};

}  // namespace helium::layer
