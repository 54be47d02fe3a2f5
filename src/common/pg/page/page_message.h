// Page messages are logical messages that carry a page which PostgreSQL does not WAL-log (a free space map page) or has
// not logged yet (a page of an index that is being built). docs/formats/page_message.md describes the format and when
// storage accepts a message.
//
// A message is the payload of a non-transactional LOGICALMSG record with database 0 and the prefix "helium/page":
//
//   offset  size  field
//        0     1  version: 1
//        1     1  fork
//        2    12  tablespace, database, relation
//       14     4  block number
//       18     8  copied_lsn
//       26    16  one bit per 64-byte chunk of the page, lowest first: set if the chunk follows, clear if it is zeros
//       42   64n  the chunks whose bits are set
//   42+64n    32  HMAC-SHA256 of the prefix and all preceding bytes, with the timeline's key (auxiliary_file.h)
//
// Integers are little-endian. The functions are pure and thread safe, and only to_bytes() allocates.

#pragma once

#include <array>

#include "common/base/lsn.h"
#include "common/pg/files/auxiliary_file.h"
#include "common/pg/constants.h"
#include "common/pg/rel.h"

namespace helium::pg {

inline constexpr std::string_view kPageMessagePrefix = "helium/page";
inline constexpr size_t kPageMessageHeaderSize = 42;
// A page message is a logical message in the WAL that carries a copy of a page. This is the byte offset at which its
// payload starts in the WAL record's main data.
inline constexpr size_t kPageMessagePayloadAt = kLogicalMessageHeaderSize + kPageMessagePrefix.size() + 1;

struct PageMessage {
  RelTag rel;
  uint32_t blkno = 0;
  // Every relation truncation logged up to this LSN had been applied to the files before the page was copied into this
  // message. The page may predate truncations that were logged later.
  Lsn copied_lsn;
  std::array<std::byte, kBlockSize> page{};
  friend bool operator==(const PageMessage&, const PageMessage&) = default;
};

// An encoded page message. It is the complete main data of the logical message record that carries the page in the WAL.
struct EncodedPageMessage {
  std::array<std::byte, kPageMessagePayloadAt + kPageMessageHeaderSize + kBlockSize + Sha256::kSize> bytes;
  size_t size = 0;
  ByteView view() const { return ByteView(bytes).first(size); }
  Bytes to_bytes() const { return Bytes(bytes.data(), bytes.data() + size); }
};
EncodedPageMessage encode_page_message(const PageMessage& message, const AuxiliaryKey& key);

// Decodes and authenticates a payload. `message` is valid only if the result is kValid.
AuxiliaryDecodeStatus decode_page_message(ByteView payload, const AuxiliaryKey& key, PageMessage& message);

}  // namespace helium::pg
