// Data blocks of a layer file. A block holds versions sorted by (key, LSN) and has 4 to 32 kB before compression.
// The full specification, with an annotated hex dump, is in docs/formats/layer_file.md.
//
// A block on disk is called sealed. It has a 16-byte header followed by the payload:
//   offset  size  field
//        0     4  stored_size   payload bytes
//        4     4  raw_size      bytes after decompression
//        8     1  codec         BlockCodec
//        9     3  zero
//       12     4  crc32c        over the block's file offset (u64), bytes [0, 12) and the payload
// The decompressed payload is called the raw block:
//   u32 count; count consecutive entries; u32 offsets[count] of the entries, from the start of the raw block
// Each entry has this layout:
//        0    18  key
//       18     8  lsn
//       26     1  kind          ValueKind
//       27     1  flags         kEntryWillInit | kEntryReference
//       28     4  value_size
//       32     …  the value or, with kEntryReference, the location of an equal value in an earlier entry of this file:
//                 u64 block_offset, u32 block_size (sealed), u32 value_offset in the raw block.
//                 For a value in the same block, block_offset is this block's offset and block_size is 0.
//
// This header has only pure functions and views, which are safe from any thread.

#pragma once

#include <optional>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "pageserver/layer/key.h"
#include "pageserver/layer/value.h"

namespace helium::layer {

inline constexpr size_t kBlockHeaderSize = 16;
inline constexpr size_t kEntryHeaderSize = 32;
inline constexpr size_t kReferenceSize = 16;
inline constexpr size_t kValueSizeMax = size_t{1} << 30;  // PostgreSQL's longest record is shorter
inline constexpr size_t kRawBlockSizeMax = kValueSizeMax + (1 << 20);
inline constexpr uint8_t kEntryWillInit = 1;
inline constexpr uint8_t kEntryReference = 2;

// These values are stored in files. A new codec must get a new number.
enum class BlockCodec : uint8_t { kNone = 0, kLz4 = 1, kZstd = 2 };

// The location in a layer file of a data block in its on-disk (sealed) form.
struct BlockRef {
  uint64_t offset = 0;
  uint32_t size = 0;  // in bytes, including the header
  friend bool operator==(const BlockRef&, const BlockRef&) = default;
};

struct ValueRef {
  BlockRef block;
  uint32_t value_offset = 0;
};

// The (key, LSN) pair by which the versions in a layer file are sorted.
struct Position {
  Key key;
  Lsn lsn;
  friend auto operator<=>(const Position&, const Position&) = default;
};

struct EntryView {
  Position position;
  ValueKind kind = ValueKind::kData;
  bool will_init = true;
  uint32_t value_size = 0;
  std::optional<ValueRef> reference;
  ByteView value;             // empty if `reference` is set
  uint32_t value_offset = 0;  // offset of `value` in the raw block
};

// Converts the uncompressed block `raw` to its on-disk (sealed) form: a header with a checksum, and the compressed
// payload. Writes that to `buffer`, which must be at least kBlockHeaderSize bytes larger than `raw`, and returns its
// size. A block that `codec` does not shrink is stored uncompressed.
size_t seal_block(ByteView raw, uint64_t file_offset, BlockCodec codec, MutableByteView buffer);

// Verifies and decompresses a sealed block. Errors: kTruncated if it is shorter than its header states, and kCorrupt.
Result<Bytes> unseal_block(ByteView sealed, uint64_t file_offset);

class DataBlockBuilder {
 public:
  // Adds a version and returns the offset of its value in the raw block. Positions must be strictly ascending.
  uint32_t add(const Position& position, ValueKind kind, bool will_init, ByteView value);
  void add_reference(const Position& position, ValueKind kind, bool will_init, uint32_t value_size, const ValueRef& to);

  bool empty() const { return offsets_.empty(); }
  size_t raw_size() const { return size_ + offsets_.size() * sizeof(uint32_t); }
  ByteView finish();  // Returns the raw block and resets the builder. The view is valid until the next entry is added.

 private:
  void append_entry_header(const Position& position, ValueKind kind, uint8_t flags, uint32_t value_size);
  std::byte* extend(size_t size);
  void append(ByteView bytes);
  Bytes buffer_;                    // reused for every block
  size_t size_ = sizeof(uint32_t);  // bytes of buffer_ in use: the count and the entries
  std::vector<uint32_t> offsets_;
};

// A view of a raw block that validate() has accepted.
class DataBlock {
 public:
  // Checks everything that the other functions rely on. Errors: kCorrupt.
  static Status validate(ByteView raw, uint64_t file_offset);

  explicit DataBlock(ByteView raw) : raw_(raw), count_(load<uint32_t>(raw.data())) {}

  size_t count() const { return count_; }
  EntryView entry(size_t i) const;
  // Return the index of the first entry that is greater than `target_position` (upper_bound) or not less than it
  // (lower_bound), or count() if there is none.
  size_t upper_bound(const Position& target_position) const;
  size_t lower_bound(const Position& target_position) const;
  // Returns the value that a reference points to. Fails with kCorrupt if this block has no such value.
  Result<ByteView> value_at(uint32_t value_offset, uint32_t value_size) const;

 private:
  uint32_t entry_offset(size_t i) const {
    return load<uint32_t>(raw_.data() + raw_.size() - (count_ - i) * sizeof(uint32_t));
  }
  Position position(size_t i) const;
  ByteView raw_;
  size_t count_;
};

}  // namespace helium::layer
