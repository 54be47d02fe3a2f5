// Page messages: logical messages that carry a page which PostgreSQL does not log (of a free space map), or not yet (of an
// index that is being built). Format, and when storage takes one: docs/formats/page_message.md.
//
// The payload of a LOGICALMSG record, not transactional, of database 0 and with the prefix "helium/page":
//
//   offset  size  field
//        0     1  version: 1
//        1     1  fork
//        2    12  tablespace, database, relation
//       14     4  block number
//       18     8  copied_lsn
//       26    16  a bit for each 64 bytes of the page, lowest first: they follow; the others are zeros
//       42   64n  those
//   42+64n    32  HMAC-SHA256 of the prefix and of all that is before, with the timeline's key (auxiliary_file.h)
//
// Integers are little-endian. Pure, and but for to_bytes without allocation. Threads: any.

#pragma once

#include <array>

#include "base/lsn.h"
#include "pg/auxiliary_file.h"
#include "pg/constants.h"
#include "pg/rel.h"

namespace helium::pg {

inline constexpr std::string_view kPageMessagePrefix = "helium/page";
inline constexpr size_t kPageMessageHead = 42;
inline constexpr size_t kPageMessagePayloadAt = kLogicalMessageHead + kPageMessagePrefix.size() + 1;  // in the main data

struct PageMessage {
  RelTag rel;
  uint32_t blkno = 0;
  Lsn copied_lsn;  // each truncation that was logged up to here had reached the files before the page was copied
  std::array<std::byte, kBlockSize> page{};
  friend bool operator==(const PageMessage&, const PageMessage&) = default;
};

// The main data of a whole record.
struct EncodedPageMessage {
  std::array<std::byte, kPageMessagePayloadAt + kPageMessageHead + kBlockSize + Sha256::kSize> bytes;
  size_t size = 0;
  ByteView view() const { return ByteView(bytes).first(size); }
  Bytes to_bytes() const { return Bytes(bytes.data(), bytes.data() + size); }
};
EncodedPageMessage encode_page_message(const PageMessage& message, const AuxiliaryKey& key);

// `message` means something only when the verdict is kGood.
AuxiliaryVerdict decode_page_message(ByteView payload, const AuxiliaryKey& key, PageMessage& message);

}  // namespace helium::pg
