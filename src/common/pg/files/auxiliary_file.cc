#include "common/pg/files/auxiliary_file.h"

#include <algorithm>

#include "common/pg/cache_state_files.h"

namespace helium::pg {
namespace {

constexpr uint8_t kVersionWholeFile = 1;
constexpr uint8_t kVersionPiece = 2;

bool is_lower_hex(char c) { return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f'); }
bool is_upper_hex(char c) { return (c >= '0' && c <= '9') || (c >= 'A' && c <= 'F'); }
// Returns whether PostgreSQL allows this character in a slot name.
bool is_slot_name_char(char c) { return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '_'; }

// Removes the leading run of accepted characters from `text`. Returns false unless it has 1 to `max_count` characters.
template <typename Accepts>
bool consume_prefix(std::string_view& text, Accepts accepts, size_t max_count) {
  size_t count = 0;
  while (count < text.size() && accepts(text[count])) ++count;
  if (count == 0 || count > max_count) return false;
  text.remove_prefix(count);
  return true;
}
bool consume_prefix(std::string_view& text, std::string_view word) {
  if (!text.starts_with(word)) return false;
  text.remove_prefix(word.size());
  return true;
}

// Returns whether `name` has the form of a file name in pg_logical/mappings: map-DB-REL-HI_LO-XID-XID, where HI_LO is
// an LSN and all numbers are in hex.
bool is_mapping_name(std::string_view name) {
  return consume_prefix(name, "map-") && consume_prefix(name, is_lower_hex, 8) && consume_prefix(name, "-") &&
         consume_prefix(name, is_lower_hex, 8) && consume_prefix(name, "-") && consume_prefix(name, is_upper_hex, 8) &&
         consume_prefix(name, "_") && consume_prefix(name, is_upper_hex, 8) && consume_prefix(name, "-") &&
         consume_prefix(name, is_lower_hex, 8) && consume_prefix(name, "-") && consume_prefix(name, is_lower_hex, 8) &&
         name.empty();
}

// A large file is split into pieces, one per message. Returns whether this message's offset and size are those of a
// piece that visit_auxiliary_messages() could have produced.
bool is_valid_piece(const AuxiliaryMessage& message) {
  return message.file_size > kAuxiliaryPieceMax && message.file_size <= INT64_MAX &&
         message.offset < message.file_size && message.offset % kAuxiliaryPieceMax == 0 &&
         message.content.size() == std::min(kAuxiliaryPieceMax, message.file_size - message.offset);
}

}  // namespace

AuxiliaryKind auxiliary_kind(std::string_view path) {
  if (consume_prefix(path, "pg_replslot/"))
    return consume_prefix(path, is_slot_name_char, 63) && path == "/state" ? AuxiliaryKind::kSlot
                                                                           : AuxiliaryKind::kNone;
  if (path == kArchivePositionFile || path == kOwnSubscriptionsFile || path == kAdminPasswordFile)
    return AuxiliaryKind::kAgentState;
  if (path == kCacheTokenFile || path == kHotBlocksFile) return AuxiliaryKind::kAgentState;
  if (consume_prefix(path, "pg_wal/summaries/"))
    return path.size() == 48 && consume_prefix(path, is_upper_hex, 40) && path == ".summary" ? AuxiliaryKind::kSummary
                                                                                             : AuxiliaryKind::kNone;
  if (consume_prefix(path, "pg_stat/"))
    return consume_prefix(path, is_slot_name_char, 63) && path == ".stat" ? AuxiliaryKind::kStatistics
                                                                          : AuxiliaryKind::kNone;
  if (consume_prefix(path, "pg_logical/snapshots/"))
    return consume_prefix(path, is_upper_hex, 8) && consume_prefix(path, "-") &&
                   consume_prefix(path, is_upper_hex, 8) && path == ".snap"
               ? AuxiliaryKind::kSnapshot
               : AuxiliaryKind::kNone;
  if (consume_prefix(path, "pg_logical/mappings/") && is_mapping_name(path)) return AuxiliaryKind::kMapping;
  return AuxiliaryKind::kNone;
}

uint64_t auxiliary_size_max(AuxiliaryKind kind) {
  switch (kind) {
    case AuxiliaryKind::kNone: return 0;
    case AuxiliaryKind::kSlot: return 4096;
    case AuxiliaryKind::kAgentState: return 1 << 20;
    case AuxiliaryKind::kSummary:
    case AuxiliaryKind::kSnapshot:
    case AuxiliaryKind::kMapping:
    case AuxiliaryKind::kStatistics: return INT64_MAX;
  }
  return 0;
}

AuxiliaryKey auxiliary_key(ByteView nonce, ByteView timeline_id) {
  return hmac_sha256(nonce, {as_bytes(kAuxiliaryPrefix), timeline_id});
}

AuxiliaryHeader auxiliary_header(const AuxiliaryMessage& message) {
  AuxiliaryHeader header;
  const size_t path_size = std::min(message.path.size(), kAuxiliaryPathMax);
  const size_t path_offset = kAuxiliaryHeaderSize + (message.is_piece() ? kAuxiliaryPieceHeaderSize : 0);
  store<uint8_t>(header.bytes.data(), message.is_piece() ? kVersionPiece : kVersionWholeFile);
  store<uint8_t>(header.bytes.data() + 1, message.removed ? 1 : 0);
  store<uint16_t>(header.bytes.data() + 2, static_cast<uint16_t>(path_size));
  store<uint32_t>(header.bytes.data() + 4, static_cast<uint32_t>(message.content.size()));
  if (message.is_piece()) {
    store<uint64_t>(header.bytes.data() + kAuxiliaryHeaderSize, message.offset);
    store<uint64_t>(header.bytes.data() + kAuxiliaryHeaderSize + 8, message.file_size);
  }
  std::memcpy(header.bytes.data() + path_offset, message.path.data(), path_size);
  header.size = path_offset + path_size;
  return header;
}

Sha256::Digest auxiliary_hmac(const AuxiliaryKey& key, ByteView header, ByteView content) {
  return hmac_sha256(key, {header, content});
}

std::string_view to_string(AuxiliaryDecodeStatus verdict) {
  switch (verdict) {
    case AuxiliaryDecodeStatus::kValid: return "good";
    case AuxiliaryDecodeStatus::kMalformed: return "malformed";
    case AuxiliaryDecodeStatus::kForged: return "forged";
    case AuxiliaryDecodeStatus::kUnknownName: return "unknown name";
    case AuxiliaryDecodeStatus::kTooLarge: return "too large";
  }
  return "unknown";
}

AuxiliaryDecodeStatus decode_auxiliary_message(ByteView payload, const AuxiliaryKey& key, AuxiliaryMessage& message) {
  ByteReader reader(payload);
  const uint8_t version = reader.u8();
  const uint8_t removed = reader.u8();
  const uint16_t path_size = reader.u16();
  const uint32_t content_size = reader.u32();
  const bool piece = version == kVersionPiece;
  message.offset = piece ? reader.u64() : 0;
  message.file_size = piece ? reader.u64() : 0;
  message.path = as_text(reader.raw(path_size));
  message.content = reader.raw(content_size);
  const ByteView hmac = reader.raw(Sha256::kSize);
  if (!reader.done() || (version != kVersionWholeFile && !piece) || removed > 1 ||
      (removed != 0 && (piece || content_size != 0)))
    return AuxiliaryDecodeStatus::kMalformed;
  if (piece && !is_valid_piece(message)) return AuxiliaryDecodeStatus::kMalformed;
  const ByteView header = payload.first(kAuxiliaryHeaderSize + (piece ? kAuxiliaryPieceHeaderSize : 0) + path_size);
  if (!equal_secrets(hmac, auxiliary_hmac(key, header, message.content))) return AuxiliaryDecodeStatus::kForged;
  message.removed = removed != 0;
  const AuxiliaryKind kind = auxiliary_kind(message.path);
  if (kind == AuxiliaryKind::kNone) return AuxiliaryDecodeStatus::kUnknownName;
  if (content_size > kAuxiliaryPieceMax ||
      std::max<uint64_t>(content_size, message.file_size) > auxiliary_size_max(kind))
    return AuxiliaryDecodeStatus::kTooLarge;
  return AuxiliaryDecodeStatus::kValid;
}

std::array<std::byte, kLogicalMessageHeaderSize> logical_message_header(size_t prefix_size, size_t payload_size) {
  // The fields dbId and transactional of xl_logical_message stay zero: no database, and not transactional.
  std::array<std::byte, kLogicalMessageHeaderSize> header{};
  store<uint64_t>(header.data() + 8, prefix_size);
  store<uint64_t>(header.data() + 16, payload_size);
  return header;
}

}  // namespace helium::pg
