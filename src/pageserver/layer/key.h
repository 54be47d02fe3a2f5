// A Key identifies one versioned object in a timeline, such as a block, a size, a relation map or a counter.
//
// A key has 18 bytes and is compared bytewise. All fields are big-endian, so this is also the order of the fields:
//
//   offset  size  field
//        0     1  kind   KeyKind
//        1     4  a      spcnode             | SLRU kind | high half of a number
//        5     4  b      dbnode              | segno     | low half of a number
//        9     4  c      relnode
//       13     1  d      forknum             | slot
//       14     4  e      blkno               | page      | first block of a range
//
// Small objects (sizes, directories, maps) have their own kinds, which sort before all blocks, so a scan of the
// relation sizes of a database touches no block keys. Keys are stored in layer files, so the number of a kind must
// never change.
// Keys are plain values and safe from any thread. docs/formats/layer_file.md has the byte table with an example.

#pragma once

#include <algorithm>
#include <array>
#include <compare>
#include <cstdint>
#include <cstring>
#include <functional>
#include <string>

#include "common/base/bytes.h"
#include "common/pg/rel.h"

namespace helium::layer {

inline constexpr size_t kKeySize = 18;

enum class KeyKind : uint8_t {
  kWalPosition = 0x01,
  kControlFile = 0x02,
  kCheckpoint = 0x03,
  kTwophase = 0x04,
  kAuxFile = 0x05,
  kReplOrigin = 0x06,
  kSourceTimes = 0x07,
  kDbDir = 0x10,
  kRelmap = 0x11,
  kRelSize = 0x12,
  kRelZeroRange = 0x13,
  kSlruSize = 0x20,
  kSlruBlock = 0x21,
  kRelBlock = 0x30,
};

struct KeyRange;

class Key {
 public:
  constexpr Key() = default;              // the smallest key; no factory function below returns it
  static Key from_bytes(ByteView bytes);  // exactly kKeySize bytes
  static Key max();                       // greater than every key that a factory function returns

  static Key wal_position();
  static Key control_file();
  static Key checkpoint();
  // The key of a two-phase state file. `xid` has 64 bits, because PostgreSQL 17 names these files by full xid.
  static Key twophase(uint64_t xid);
  static Key aux_file(uint64_t name_hash, uint8_t slot = 0);  // `slot` distinguishes names with the same hash
  static Key repl_origin(uint16_t id);
  static Key source_times();
  static Key db_dir(uint32_t spcnode, uint32_t dbnode);
  // The key of a database's pg_filenode.map. The map of the shared catalogs has spcnode 1664 (pg_global) and dbnode 0.
  static Key relmap(uint32_t spcnode, uint32_t dbnode);
  static Key rel_size(const pg::RelTag& rel);
  static Key rel_zero_range(const pg::RelTag& rel, uint32_t first_blkno = 0);
  static Key slru_size(const pg::SlruSegment& segment);
  static Key slru_block(const pg::SlruSegment& segment, uint32_t page);
  static Key rel_block(const pg::RelTag& rel, uint32_t blkno) {
    return {KeyKind::kRelBlock, rel.spcnode, rel.dbnode, rel.relnode, static_cast<uint8_t>(rel.forknum), blkno};
  }

  KeyKind kind() const { return static_cast<KeyKind>(bytes_[0]); }
  bool is_block() const { return kind() == KeyKind::kRelBlock || kind() == KeyKind::kSlruBlock; }
  ByteView view() const { return std::as_bytes(std::span(bytes_)); }
  // The following accessors return the fields of the key. Each is meaningful only for some kinds of keys. The
  // relation keys are kRelSize, kRelZeroRange and kRelBlock.
  pg::RelTag rel() const;                        // For relation keys. The fork number is not checked for validity.
  pg::SlruSegment slru_segment() const;          // For kSlruSize and kSlruBlock keys.
  uint32_t spcnode() const { return field(1); }  // For kDbDir, kRelmap and all relation keys.
  uint32_t dbnode() const { return field(5); }   // For kDbDir, kRelmap and all relation keys.
  // Returns the block number of a kRelBlock key, the page number of a kSlruBlock key, or the first block of a
  // kRelZeroRange key.
  uint32_t blkno() const { return field(14); }
  // Returns the xid of a kTwophase key, the name hash of a kAuxFile key, or the origin id of a kReplOrigin key.
  uint64_t number() const { return uint64_t{field(1)} << 32 | field(5); }
  // For kAuxFile keys: the number that distinguishes file names with the same hash.
  uint8_t slot() const { return bytes_[13]; }

  // Returns the smallest key greater than this one. Precondition: this key is not Key::max().
  Key next() const;
  // Key filters on disk depend on this hash function, so it must never change.
  uint64_t hash() const { return mix(mix(word(0) + 0x9E3779B97F4A7C15u) ^ (word(8) + tail() * 0xC2B2AE3D27D4EB4Fu)); }

  friend bool operator==(const Key& x, const Key& y) {
    return x.tail() == y.tail() && x.word(8) == y.word(8) && x.word(0) == y.word(0);
  }
  friend std::strong_ordering operator<=>(const Key& x, const Key& y) {
    if (x.word(0) != y.word(0)) return __builtin_bswap64(x.word(0)) <=> __builtin_bswap64(y.word(0));
    if (x.word(8) != y.word(8)) return __builtin_bswap64(x.word(8)) <=> __builtin_bswap64(y.word(8));
    return __builtin_bswap16(x.tail()) <=> __builtin_bswap16(y.tail());
  }

 private:
  // Writes the key's bytes as the same 8-, 8- and 2-byte words that hashing and comparison later read. This is faster
  // than writing field by field, because a CPU load that spans several recent stores stalls until they complete.
  Key(KeyKind kind, uint32_t a, uint32_t b, uint32_t c, uint8_t d, uint32_t e) {
    store(&bytes_[0], __builtin_bswap64(static_cast<uint64_t>(kind) << 56 | uint64_t{a} << 24 | b >> 8));
    store(&bytes_[8], __builtin_bswap64(uint64_t{b} << 56 | uint64_t{c} << 24 | uint64_t{d} << 16 | e >> 16));
    store(&bytes_[16], __builtin_bswap16(static_cast<uint16_t>(e)));
  }
  uint32_t field(size_t offset) const { return __builtin_bswap32(load<uint32_t>(bytes_.data() + offset)); }
  uint64_t word(size_t offset) const { return load<uint64_t>(bytes_.data() + offset); }
  uint16_t tail() const { return load<uint16_t>(bytes_.data() + 16); }
  static uint64_t mix(uint64_t x) {
    x ^= x >> 32;
    x *= 0xD6E8FEB86659FD93u;
    x ^= x >> 32;
    x *= 0xD6E8FEB86659FD93u;
    return x ^ (x >> 32);
  }

  std::array<uint8_t, kKeySize> bytes_{};
};

// Formats a key, for example "rel_block 1663/5/16384 blk 7", "rel_size 1663/5/16384_vm", "slru_block pg_xact/0000 page
// 3" or "checkpoint".
std::string to_string(const Key& key);
inline std::string format_as(const Key& key) { return to_string(key); }

// The half-open range [start, end). It is empty if end <= start.
struct KeyRange {
  Key start;
  Key end;

  static KeyRange all();
  static KeyRange all_of(KeyKind kind);                          // all keys of one kind
  static KeyRange rel_sizes(uint32_t spcnode, uint32_t dbnode);  // the size keys of all relation forks of a database
  // the size keys of all forks of one relation
  static KeyRange rel_sizes(uint32_t spcnode, uint32_t dbnode, uint32_t relnode);
  static KeyRange rel_blocks(const pg::RelTag& rel);  // all blocks of one fork
  // The blocks of one fork from `from_blkno` up to, but not including, `to_blkno`.
  static KeyRange rel_blocks(const pg::RelTag& rel, uint32_t from_blkno, uint32_t to_blkno);
  static KeyRange rel_blocks(uint32_t spcnode, uint32_t dbnode);  // all blocks of a database
  static KeyRange rel_zero_ranges(const pg::RelTag& rel);         // all kRelZeroRange keys of one fork
  static KeyRange slru_sizes(pg::SlruKind kind);                  // the size keys of all segments of one SLRU
  static KeyRange slru_blocks(const pg::SlruSegment& segment);

  bool contains(const Key& key) const { return start <= key && key < end; }
  bool contains(const KeyRange& other) const { return start <= other.start && other.end <= end; }
  bool empty() const { return end <= start; }
  KeyRange intersect(const KeyRange& other) const { return {std::max(start, other.start), std::min(end, other.end)}; }
  bool overlaps(const KeyRange& other) const { return start < other.end && other.start < end; }
  friend bool operator==(const KeyRange&, const KeyRange&) = default;
};

}  // namespace helium::layer

template <>
struct std::hash<helium::layer::Key> {
  size_t operator()(const helium::layer::Key& key) const noexcept { return key.hash(); }
};
