// Auxiliary files: the small files of a data directory that no WAL of PostgreSQL's own brings back, and the logical
// messages that carry them through WAL instead. Format: docs/formats/auxiliary_message.md.
//
// A message is the payload of a LOGICALMSG record, not transactional, of database 0 and with the prefix "helium/aux":
//
//   offset  size  field
//        0     1  version: 1, or 2: a piece of a file
//        1     1  1: the file is removed, 0: it is as follows
//        2     2  path length p
//        4     4  content length c
//       (8     8  of version 2: where the piece begins, a multiple of kAuxiliaryPieceMax
//       16     8  and the file's size)
//        8     p  path, relative to the data directory
//      8+p     c  content: of the file, or of the piece
//    8+p+c    32  HMAC-SHA256 of all that is before, with the timeline's key
//
// A file above kAuxiliaryPieceMax goes in pieces, in their order; it counts when all pieces of one size are there.
// Any SQL user can call pg_logical_emit_message. So a message counts only with its code, of database 0 (which no session
// that runs SQL has), with a name of the shapes below, within their limits.
// Integers are little-endian. Pure, and but for encode_auxiliary_message without allocation: the preload library uses it
// inside PostgreSQL. Threads: any.
// Source: PostgreSQL 14 to 18 slot.c, snapbuild.c, rewriteheap.h, pgstat.h (file names), message.h (xl_logical_message).

#pragma once

#include <time.h>

#include <array>
#include <string_view>

#include "base/bytes.h"
#include "base/sha256.h"

namespace helium::pg {

enum class AuxiliaryKind : uint8_t {
  kNone,
  kSlot,        // pg_replslot/NAME/state
  kSnapshot,    // pg_logical/snapshots/HI-LO.snap
  kMapping,     // pg_logical/mappings/map-…
  kStatistics,  // pg_stat/NAME.stat
  kSummary,     // pg_wal/summaries/HEX.summary
  kNote,        // of the agent to its successor; PostgreSQL never sees them:
};
inline constexpr const char* kArchivePositionFile = "helium/archive_position";    // u64: WAL from here on is not archived
inline constexpr const char* kOwnSubscriptionsFile = "helium/own_subscriptions";  // empty: inherited ones are detached
inline constexpr const char* kAdminPasswordFile = "helium/admin_has_password";    // empty: cloud_admin was seen to have one
AuxiliaryKind auxiliary_kind(std::string_view path);
// The most bytes that such a file may have to be carried: PostgreSQL's own size of a slot, no limit for the others.
uint64_t auxiliary_size_max(AuxiliaryKind kind);

inline constexpr std::string_view kAuxiliaryPrefix = "helium/aux";
inline constexpr size_t kAuxiliaryPathMax = 128;
inline constexpr size_t kAuxiliaryHead = 8;
inline constexpr size_t kAuxiliaryPieceHead = 16;  // more, in version 2
inline constexpr uint64_t kAuxiliaryPieceMax = uint64_t{16} << 20;
using AuxiliaryKey = Sha256::Digest;

// Of a timeline: from the authentication nonce in its pg_control (32 bytes, which PostgreSQL shows to nobody) and its id.
AuxiliaryKey auxiliary_key(ByteView nonce, ByteView timeline_id);

struct AuxiliaryMessage {
  std::string_view path;
  bool removed = false;
  ByteView content;
  uint64_t offset = 0;     // of the content in the file
  uint64_t file_size = 0;  // 0: the content is the whole file

  bool is_piece() const { return file_size != 0; }
  uint64_t piece_index() const { return offset / kAuxiliaryPieceMax; }
};

// The messages that carry a file, in their order.
template <typename Visit>
void visit_auxiliary_messages(std::string_view path, ByteView file, Visit visit) {
  if (file.size() <= kAuxiliaryPieceMax) return visit(AuxiliaryMessage{path, false, file});
  for (uint64_t offset = 0; offset < file.size(); offset += kAuxiliaryPieceMax) {
    const ByteView piece = file.subspan(offset, file.size() - offset < kAuxiliaryPieceMax ? file.size() - offset : kAuxiliaryPieceMax);
    visit(AuxiliaryMessage{path, false, piece, offset, file.size()});
  }
}

// Everything before the content. Precondition: auxiliary_kind(path) is not kNone.
struct AuxiliaryHead {
  std::array<std::byte, kAuxiliaryHead + kAuxiliaryPieceHead + kAuxiliaryPathMax> bytes;
  size_t size = 0;
  ByteView view() const { return ByteView(bytes).first(size); }
};
AuxiliaryHead auxiliary_head(const AuxiliaryMessage& message);
Sha256::Digest auxiliary_code(const AuxiliaryKey& key, ByteView head, ByteView content);

enum class AuxiliaryVerdict : uint8_t { kGood, kMalformed, kForged, kUnknownName, kTooLarge };
std::string_view to_string(AuxiliaryVerdict verdict);
// `message` points into `payload` and means something only when the verdict is kGood.
AuxiliaryVerdict decode_auxiliary_message(ByteView payload, const AuxiliaryKey& key, AuxiliaryMessage& message);

// A file whose content, at this size, is in WAL already has this time of modification: writing to it takes the mark off.
inline constexpr int64_t kAuxiliaryMarkSeconds = 86'400;
inline timespec auxiliary_mark(int64_t size) { return {kAuxiliaryMarkSeconds, static_cast<long>(size % 1'000'000'000)}; }
inline bool is_auxiliary_mark(const timespec& modified, int64_t size) {
  return modified.tv_sec == kAuxiliaryMarkSeconds && modified.tv_nsec == auxiliary_mark(size).tv_nsec;
}

// The head of a LOGICALMSG record's main data (xl_logical_message); the prefix with its zero byte and the payload follow.
inline constexpr size_t kLogicalMessageHead = 24;
std::array<std::byte, kLogicalMessageHead> logical_message_head(size_t prefix_size, size_t payload_size);

// The main data of a whole record.
inline Bytes encode_auxiliary_message(const AuxiliaryMessage& message, const AuxiliaryKey& key) {
  const AuxiliaryHead head = auxiliary_head(message);
  ByteWriter out;
  const size_t payload = head.size + message.content.size() + Sha256::kSize;
  out.raw(logical_message_head(kAuxiliaryPrefix.size() + 1, payload));
  out.raw(as_bytes(kAuxiliaryPrefix));
  out.u8(0);
  out.raw(head.view());
  out.raw(message.content);
  out.raw(auxiliary_code(key, head.view(), message.content));
  return out.take();
}

}  // namespace helium::pg
