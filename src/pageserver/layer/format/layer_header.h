// The layer file header occupies the first 128 bytes of every image and delta layer file. It is written last.
// The full specification, with an annotated hex dump, is in docs/formats/layer_file.md.
//
//   offset  size  field           meaning
//        0     4  magic           kLayerMagic
//        4     2  format_version  2
//        6     2  kind            LayerKind
//        8    18  key_start       inclusive
//       26    18  key_end         exclusive
//       44     4  required        features that a reader must know; none so far
//       48     8  lsn_start       inclusive
//       56     8  lsn_end         exclusive; for an image layer lsn_start + 1
//       64     8  file_size
//       72     8  index_offset    where data blocks end and index pages begin
//       80     4  index_pages     pages of kIndexPageSize; the root is the last
//       84     4  index_levels    1: the root is a leaf
//       88     8  filter_offset   index_offset + index_pages * kIndexPageSize
//       96     4  filter_pages    pages of kFilterPageSize, up to the end of the file
//      100     4  block_count     data blocks
//      104     8  entry_count     versions
//      112     8  key_count       distinct keys
//      120     4  optional        features that a reader may ignore; none so far
//      124     4  crc32c          over bytes [0, 124)
//
// Integers are little-endian, and keys are stored as their bytes. All functions are pure and safe from any thread.

#pragma once

#include <array>
#include <optional>
#include <string>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "pageserver/layer/key.h"

namespace helium::layer {

inline constexpr uint32_t kLayerMagic = 0x5259414C;  // "LAYR" in file order
inline constexpr uint16_t kLayerFormatVersion = 2;
inline constexpr size_t kLayerHeaderSize = 128;
inline constexpr size_t kIndexPageSize = 8192;
inline constexpr size_t kFilterPageSize = 8192;
static_assert(4 + 2 + 2 + 2 * kKeySize + 4 + 8 * 3 + 8 + 4 * 2 + 8 + 4 * 2 + 8 * 2 + 4 + 4 == kLayerHeaderSize);

// These values are stored in files. A new kind must get a new number.
enum class LayerKind : uint16_t {
  // A snapshot of a key range at one LSN. Each version keeps the LSN at which it was written. A key that the layer
  // lacks does not exist at the snapshot's LSN.
  kImage = 1,
  kDelta = 2,  // Has all versions in its LSN range.
};
const char* to_string(LayerKind kind);  // "image", "delta"

// The keys and LSNs that a layer covers. The layer's name in directories, logs and the object store is derived from it.
struct LayerRange {
  LayerKind kind = LayerKind::kDelta;
  KeyRange keys;
  LsnRange lsns{Lsn(0), Lsn(1)};

  bool is_image() const { return kind == LayerKind::kImage; }
  Lsn last_lsn() const { return Lsn(lsns.end().bytes() - 1); }
  // Returns the exclusive lower bound of the LSNs of the layer's versions, which are all in (floor_lsn(), last_lsn()].
  // It is 0 for an image layer.
  Lsn floor_lsn() const { return is_image() || !lsns.start().is_valid() ? Lsn() : Lsn(lsns.start().bytes() - 1); }
  bool may_hold(const Key& key, Lsn lsn) const {
    return keys.contains(key) && (is_image() ? lsn < lsns.end() : lsns.contains(lsn));
  }
  friend bool operator==(const LayerRange&, const LayerRange&) = default;
};

// The description of a layer file in a timeline's index.
struct LayerDesc {
  LayerRange range;
  uint64_t file_size = 0;
  // A random id from new_layer_id(). If it is 0, the name has no id.
  uint64_t id = 0;
  uint64_t weight = 0;          // size of its versions in bytes, before compression
  uint32_t filtered_count = 1;  // The file has only the keys that a shard owns at this shard count.

  // Returns true if the file may have foreign keys (ownership.h) at this shard count.
  bool is_unfiltered(uint32_t shard_count) const { return filtered_count < shard_count; }
  // Returns a number that identifies the layer within its timeline.
  uint64_t identity() const { return id != 0 ? id : range.lsns.start().bytes(); }
  friend bool operator==(const LayerDesc&, const LayerDesc&) = default;
};

// Returns a random id with the highest bit set. Layer names therefore do not collide, even if several processes write
// layers of the same timeline.
inline uint64_t new_layer_id(uint64_t random) { return random | uint64_t{1} << 63; }

// Returns "<keystart>-<keyend>__<lsnstart>-<lsnend>.<id>" for a delta layer and "<keystart>-<keyend>__<lsn>.<id>" for
// an image layer. All parts are in hex.
std::string layer_name(const LayerRange& range, uint64_t id = 0);
inline std::string layer_name(const LayerDesc& desc) { return layer_name(desc.range, desc.id); }
// Parses the range and the id from a layer name. Returns nullopt if `name` is not a layer name.
std::optional<LayerDesc> parse_layer_name(std::string_view name);

struct LayerHeader {
  LayerRange range;
  uint64_t file_size = 0;
  uint64_t index_offset = 0;
  uint32_t index_pages = 0;
  uint32_t index_levels = 0;
  uint64_t filter_offset = 0;
  uint32_t filter_pages = 0;
  uint32_t block_count = 0;
  uint64_t entry_count = 0;
  uint64_t key_count = 0;
  friend bool operator==(const LayerHeader&, const LayerHeader&) = default;
};

std::array<std::byte, kLayerHeaderSize> encode_layer_header(const LayerHeader& header);

// Decodes a header from untrusted bytes. Errors:
// - kTruncated: there are fewer than kLayerHeaderSize bytes.
// - kUnsupportedVersion: the format version is not ours, or an unknown feature is required.
// - kCorrupt: wrong magic or checksum, unknown kind, empty range, or parts that do not add up to the file size.
Result<LayerHeader> decode_layer_header(ByteView bytes);

}  // namespace helium::layer
