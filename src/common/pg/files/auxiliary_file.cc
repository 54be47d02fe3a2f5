#include "common/pg/files/auxiliary_file.h"

#include <algorithm>

#include "common/pg/cache_notes.h"

namespace helium::pg {
namespace {

constexpr uint8_t kVersionWhole = 1;
constexpr uint8_t kVersionPiece = 2;

bool is_lower_hex(char c) { return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f'); }
bool is_upper_hex(char c) { return (c >= '0' && c <= '9') || (c >= 'A' && c <= 'F'); }
// Returns whether PostgreSQL allows this character in a slot name.
bool is_name(char c) { return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '_'; }

// Removes the leading run of accepted characters from `text`. Returns false unless it has 1 to `most` characters.
template <typename Accepts>
bool take(std::string_view& text, Accepts accepts, size_t most) {
  size_t count = 0;
  while (count < text.size() && accepts(text[count])) ++count;
  if (count == 0 || count > most) return false;
  text.remove_prefix(count);
  return true;
}
bool take(std::string_view& text, std::string_view word) {
  if (!text.starts_with(word)) return false;
  text.remove_prefix(word.size());
  return true;
}

// Matches map-DB-REL-HI_LO-XID-XID.
bool is_mapping_name(std::string_view name) {
  return take(name, "map-") && take(name, is_lower_hex, 8) && take(name, "-") && take(name, is_lower_hex, 8) &&
         take(name, "-") && take(name, is_upper_hex, 8) && take(name, "_") && take(name, is_upper_hex, 8) &&
         take(name, "-") && take(name, is_lower_hex, 8) && take(name, "-") && take(name, is_lower_hex, 8) && name.empty();
}

// Checks that the piece has an offset and a size that visit_auxiliary_messages() could have produced.
bool is_good_piece(const AuxiliaryMessage& message) {
  return message.file_size > kAuxiliaryPieceMax && message.file_size <= INT64_MAX && message.offset < message.file_size &&
         message.offset % kAuxiliaryPieceMax == 0 &&
         message.content.size() == std::min(kAuxiliaryPieceMax, message.file_size - message.offset);
}

}  // namespace

AuxiliaryKind auxiliary_kind(std::string_view path) {
  if (take(path, "pg_replslot/"))
    return take(path, is_name, 63) && path == "/state" ? AuxiliaryKind::kSlot : AuxiliaryKind::kNone;
  if (path == kArchivePositionFile || path == kOwnSubscriptionsFile || path == kAdminPasswordFile) return AuxiliaryKind::kNote;
  if (path == kCacheTokenFile || path == kHotBlocksFile) return AuxiliaryKind::kNote;
  if (take(path, "pg_wal/summaries/"))
    return path.size() == 48 && take(path, is_upper_hex, 40) && path == ".summary" ? AuxiliaryKind::kSummary : AuxiliaryKind::kNone;
  if (take(path, "pg_stat/"))
    return take(path, is_name, 63) && path == ".stat" ? AuxiliaryKind::kStatistics : AuxiliaryKind::kNone;
  if (take(path, "pg_logical/snapshots/"))
    return take(path, is_upper_hex, 8) && take(path, "-") && take(path, is_upper_hex, 8) && path == ".snap"
               ? AuxiliaryKind::kSnapshot
               : AuxiliaryKind::kNone;
  if (take(path, "pg_logical/mappings/") && is_mapping_name(path)) return AuxiliaryKind::kMapping;
  return AuxiliaryKind::kNone;
}

uint64_t auxiliary_size_max(AuxiliaryKind kind) {
  switch (kind) {
    case AuxiliaryKind::kNone: return 0;
    case AuxiliaryKind::kSlot: return 4096;
    case AuxiliaryKind::kNote: return 1 << 20;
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

AuxiliaryHead auxiliary_head(const AuxiliaryMessage& message) {
  AuxiliaryHead head;
  const size_t path_size = std::min(message.path.size(), kAuxiliaryPathMax);
  const size_t before_path = kAuxiliaryHead + (message.is_piece() ? kAuxiliaryPieceHead : 0);
  store<uint8_t>(head.bytes.data(), message.is_piece() ? kVersionPiece : kVersionWhole);
  store<uint8_t>(head.bytes.data() + 1, message.removed ? 1 : 0);
  store<uint16_t>(head.bytes.data() + 2, static_cast<uint16_t>(path_size));
  store<uint32_t>(head.bytes.data() + 4, static_cast<uint32_t>(message.content.size()));
  if (message.is_piece()) {
    store<uint64_t>(head.bytes.data() + kAuxiliaryHead, message.offset);
    store<uint64_t>(head.bytes.data() + kAuxiliaryHead + 8, message.file_size);
  }
  std::memcpy(head.bytes.data() + before_path, message.path.data(), path_size);
  head.size = before_path + path_size;
  return head;
}

Sha256::Digest auxiliary_code(const AuxiliaryKey& key, ByteView head, ByteView content) {
  return hmac_sha256(key, {head, content});
}

std::string_view to_string(AuxiliaryVerdict verdict) {
  switch (verdict) {
    case AuxiliaryVerdict::kGood: return "good";
    case AuxiliaryVerdict::kMalformed: return "malformed";
    case AuxiliaryVerdict::kForged: return "forged";
    case AuxiliaryVerdict::kUnknownName: return "unknown name";
    case AuxiliaryVerdict::kTooLarge: return "too large";
  }
  return "unknown";
}

AuxiliaryVerdict decode_auxiliary_message(ByteView payload, const AuxiliaryKey& key, AuxiliaryMessage& message) {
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
  const ByteView code = reader.raw(Sha256::kSize);
  if (!reader.done() || (version != kVersionWhole && !piece) || removed > 1 || (removed != 0 && (piece || content_size != 0)))
    return AuxiliaryVerdict::kMalformed;
  if (piece && !is_good_piece(message)) return AuxiliaryVerdict::kMalformed;
  const ByteView head = payload.first(kAuxiliaryHead + (piece ? kAuxiliaryPieceHead : 0) + path_size);
  if (!equal_secrets(code, auxiliary_code(key, head, message.content))) return AuxiliaryVerdict::kForged;
  message.removed = removed != 0;
  const AuxiliaryKind kind = auxiliary_kind(message.path);
  if (kind == AuxiliaryKind::kNone) return AuxiliaryVerdict::kUnknownName;
  if (content_size > kAuxiliaryPieceMax || std::max<uint64_t>(content_size, message.file_size) > auxiliary_size_max(kind))
    return AuxiliaryVerdict::kTooLarge;
  return AuxiliaryVerdict::kGood;
}

std::array<std::byte, kLogicalMessageHead> logical_message_head(size_t prefix_size, size_t payload_size) {
  std::array<std::byte, kLogicalMessageHead> head{};  // Zeros mean database 0 and not transactional.
  store<uint64_t>(head.data() + 8, prefix_size);
  store<uint64_t>(head.data() + 16, payload_size);
  return head;
}

}  // namespace helium::pg
