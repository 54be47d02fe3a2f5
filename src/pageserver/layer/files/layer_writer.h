// LayerWriter writes one layer file from sorted input.
//
// Add versions in ascending (key, LSN) order. finish() writes the index, the filter and the header, and syncs the file.
// The caller then syncs the directory and publishes the layer in the timeline's index. The destructor removes an
// unfinished file.
// Memory: one data block, a 1 MB buffer, 38 bytes per block, 8 bytes per key, and a map of the values that several keys
// share.
// Not thread safe. Errors: those of Disk. After an error, the writer can only be destroyed.

#pragma once

#include <filesystem>
#include <memory>
#include <unordered_map>
#include <vector>

#include "pageserver/layer/format/data_block.h"
#include "common/io/disk.h"
#include "pageserver/layer/format/index_page.h"
#include "pageserver/layer/format/layer_header.h"

namespace helium::layer {

// The minimum size in bytes of a value that is stored only once when several keys have it. Smaller values are stored
// repeatedly, because a reference would take about as much space and cost a second block read.
inline constexpr size_t kSharedValueSizeMin = 64;

struct CompressionOptions {
  BlockCodec codec;
  size_t block_bytes;                    // a block is closed at this uncompressed size
  size_t key_boundary_bytes = SIZE_MAX;  // from this size on, it is closed before the next key
};
// Fast, light compression for layers that compaction will soon rewrite.
inline constexpr CompressionOptions kFastCompression{BlockCodec::kLz4, 32 << 10};
// Uses small blocks that end between keys, so that a read decompresses only one page, or the records of a few pages.
inline constexpr CompressionOptions kHighCompression{BlockCodec::kZstd, 16 << 10, 4 << 10};

class LayerWriter {
 public:
  static Result<std::unique_ptr<LayerWriter>> create(std::shared_ptr<Disk> disk, const std::filesystem::path& path,
                                                     const LayerRange& range,
                                                     CompressionOptions compression = kFastCompression);
  ~LayerWriter();
  LayerWriter(const LayerWriter&) = delete;
  LayerWriter& operator=(const LayerWriter&) = delete;

  // Adds a version. Versions with the same nonzero `share_id` must have identical values, which the layer can then
  // store once.
  Status add(const Position& position, ValueKind kind, bool will_init, ByteView value, uint64_t share_id = 0);
  uint64_t entry_count() const { return header_.entry_count; }
  // Precondition: at least one version was added.
  Result<LayerHeader> finish();

 private:
  struct SharedValue {
    size_t block_index;
    uint32_t value_offset;
    uint32_t value_size;
  };
  LayerWriter(std::shared_ptr<Disk> disk, std::filesystem::path path, std::unique_ptr<WritableFile> file);
  Status close_block();
  // These append at file_offset_. append() copies `bytes`. reserve_buffer() returns buffer space to write into, and
  // advance() commits `size` bytes of that space.
  Status append(ByteView bytes);
  MutableByteView reserve_buffer(size_t size);
  Status advance(size_t size);
  Status flush_buffer();

  const std::shared_ptr<Disk> disk_;
  const std::filesystem::path path_;
  std::unique_ptr<WritableFile> file_;
  CompressionOptions compression_ = kFastCompression;
  LayerHeader header_;
  bool finished_ = false;
  Bytes buffer_;
  size_t buffered_ = 0;       // bytes in buffer_ that are not yet written to file_
  uint64_t file_offset_ = 0;  // end of all data appended so far; the open block will start here
  DataBlockBuilder block_;
  Position block_first_;
  Position last_;
  std::vector<LeafEntry> leaves_;
  std::vector<uint64_t> key_hashes_;
  std::unordered_map<uint64_t, SharedValue> shared_;
};

}  // namespace helium::layer
