// Auxiliary files are the small files of a data directory that PostgreSQL's own WAL does not restore. Helium writes
// them to the WAL as logical messages instead. See docs/formats/auxiliary_message.md.
//
// A message is the payload of a non-transactional LOGICALMSG record with database 0 and the prefix "helium/aux":
//
//   offset  size  field
//        0     1  version: 1 for a whole file, 2 for a piece of a file
//        1     1  1 if the file was removed, 0 if its content follows
//        2     2  path length p
//        4     4  content length c
//       (8     8  version 2 only: offset of the piece, a multiple of kAuxiliaryPieceMax
//       16     8  version 2 only: size of the file)
//        8     p  path, relative to the data directory
//      8+p     c  content of the file or of the piece
//    8+p+c    32  HMAC-SHA256 of all preceding bytes, with the timeline's key
//
// A file larger than kAuxiliaryPieceMax is sent as a sequence of pieces. It takes effect once all pieces with the same
// file size have arrived.
//
// Any SQL user can call pg_logical_emit_message(). A message is therefore accepted only if its HMAC is correct, its
// database is 0 (which no SQL session has), its path matches one of the patterns below, and its size is within the
// limit for that kind of file.
//
// Integers are little-endian. The functions are pure and thread safe. Except for encode_auxiliary_message(), they do
// not allocate, because the preload library uses them inside PostgreSQL.
// Source: PostgreSQL 14 to 18 slot.c, snapbuild.c, rewriteheap.h, pgstat.h (file names), message.h
// (xl_logical_message).

#pragma once

#include <time.h>

#include <array>
#include <string_view>

#include "common/base/bytes.h"
#include "common/base/sha256.h"

namespace helium::pg {

enum class AuxiliaryKind : uint8_t {
  kNone,
  kSlot,        // pg_replslot/NAME/state
  kSnapshot,    // pg_logical/snapshots/HI-LO.snap
  kMapping,     // pg_logical/mappings/map-…
  kStatistics,  // pg_stat/NAME.stat
  kSummary,     // pg_wal/summaries/HEX.summary
  kAgentState,  // helium/NAME: state that compute_ctl saves for its next start. PostgreSQL never sees it.
};
// Contains a u64, the LSN from which WAL has not been archived yet.
inline constexpr const char* kArchivePositionFile = "helium/archive_position";
// An empty marker file. It records that the logical replication subscriptions that a branch inherited from its parent
// have been detached, so all current subscriptions are the branch's own.
inline constexpr const char* kOwnSubscriptionsFile = "helium/own_subscriptions";
// An empty marker file. It records that cloud_admin, Helium's own superuser role, was found to have a password.
inline constexpr const char* kAdminPasswordFile = "helium/admin_has_password";
// Classifies a path relative to the data directory. Returns kNone if it is not an auxiliary file.
AuxiliaryKind auxiliary_kind(std::string_view path);
// Returns the maximum size in bytes of a file of this kind. Slot files are limited to 4 kB, kAgentState files to 1 MB,
// and the other kinds are unlimited.
uint64_t auxiliary_size_max(AuxiliaryKind kind);

inline constexpr std::string_view kAuxiliaryPrefix = "helium/aux";
inline constexpr size_t kAuxiliaryPathMax = 128;
inline constexpr size_t kAuxiliaryHeaderSize = 8;
// The extra header bytes (offset and file size) of a version 2 message, which carries one piece of a large file.
inline constexpr size_t kAuxiliaryPieceHeaderSize = 16;
inline constexpr uint64_t kAuxiliaryPieceMax = uint64_t{16} << 20;
using AuxiliaryKey = Sha256::Digest;

// Derives a timeline's HMAC key from its id and the authentication nonce in its pg_control (32 bytes that PostgreSQL
// never reveals).
AuxiliaryKey auxiliary_key(ByteView nonce, ByteView timeline_id);

struct AuxiliaryMessage {
  std::string_view path;
  bool removed = false;
  ByteView content;
  uint64_t offset = 0;  // The offset of `content` in the file.
  // The size of the whole file if `content` is only a piece of it, or 0 if `content` is the whole file.
  uint64_t file_size = 0;

  bool is_piece() const { return file_size != 0; }
  uint64_t piece_index() const { return offset / kAuxiliaryPieceMax; }
};

// Calls `visit`, in order, for each message that is needed to carry `file`.
template <typename Visit>
void visit_auxiliary_messages(std::string_view path, ByteView file, Visit visit) {
  if (file.size() <= kAuxiliaryPieceMax) return visit(AuxiliaryMessage{path, false, file});
  for (uint64_t offset = 0; offset < file.size(); offset += kAuxiliaryPieceMax) {
    const ByteView piece =
        file.subspan(offset, file.size() - offset < kAuxiliaryPieceMax ? file.size() - offset : kAuxiliaryPieceMax);
    visit(AuxiliaryMessage{path, false, piece, offset, file.size()});
  }
}

// The bytes of a message that precede its content. auxiliary_header() requires that auxiliary_kind(path) is not kNone.
struct AuxiliaryHeader {
  std::array<std::byte, kAuxiliaryHeaderSize + kAuxiliaryPieceHeaderSize + kAuxiliaryPathMax> bytes;
  size_t size = 0;
  ByteView view() const { return ByteView(bytes).first(size); }
};
AuxiliaryHeader auxiliary_header(const AuxiliaryMessage& message);
// Returns the HMAC that ends a message with this header and content.
Sha256::Digest auxiliary_hmac(const AuxiliaryKey& key, ByteView header, ByteView content);

// The result of decoding a message. kForged means that its HMAC is wrong.
enum class AuxiliaryDecodeStatus : uint8_t { kValid, kMalformed, kForged, kUnknownName, kTooLarge };
std::string_view to_string(AuxiliaryDecodeStatus verdict);
// Decodes and authenticates a payload. `message` points into `payload` and is valid only if the result is kValid.
AuxiliaryDecodeStatus decode_auxiliary_message(ByteView payload, const AuxiliaryKey& key, AuxiliaryMessage& message);

// Once a file's current content is in the WAL, the file gets a special modification time (the "mark"), so that it is
// not logged again. The seconds are this constant, and the nanoseconds encode the file's size. Any write to the file
// changes the modification time and so removes the mark.
inline constexpr int64_t kAuxiliaryMarkSeconds = 86'400;
inline timespec auxiliary_mark(int64_t size) {
  return {kAuxiliaryMarkSeconds, static_cast<long>(size % 1'000'000'000)};
}
inline bool is_auxiliary_mark(const timespec& modified, int64_t size) {
  return modified.tv_sec == kAuxiliaryMarkSeconds && modified.tv_nsec == auxiliary_mark(size).tv_nsec;
}

// The header of a LOGICALMSG record's main data (xl_logical_message). The NUL-terminated prefix and the payload follow
// it.
inline constexpr size_t kLogicalMessageHeaderSize = 24;
std::array<std::byte, kLogicalMessageHeaderSize> logical_message_header(size_t prefix_size, size_t payload_size);

// Returns the complete main data of the LOGICALMSG record for `message`.
inline Bytes encode_auxiliary_message(const AuxiliaryMessage& message, const AuxiliaryKey& key) {
  const AuxiliaryHeader header = auxiliary_header(message);
  ByteWriter out;
  const size_t payload = header.size + message.content.size() + Sha256::kSize;
  out.raw(logical_message_header(kAuxiliaryPrefix.size() + 1, payload));
  out.raw(as_bytes(kAuxiliaryPrefix));
  out.u8(0);
  out.raw(header.view());
  out.raw(message.content);
  out.raw(auxiliary_hmac(key, header.view(), message.content));
  return out.take();
}

}  // namespace helium::pg
