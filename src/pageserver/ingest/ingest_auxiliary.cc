// Ingests auxiliary files, which the compute sends in logical messages (common/pg/files/auxiliary_file.h). Each file
// has its own key.
//
// Any SQL user can write a logical message. A message that does not come from the compute is ignored and counted. A
// branch starts without its parent's replication slots and related files, so it ignores those stored up to the branch
// point.

#include "pageserver/ingest/ingest.h"
#include "common/redo/side_effects.h"

namespace helium::pageserver {

using layer::Key;

namespace {
// The number of file names with the same hash that can be stored. Each gets a different slot number in its key.
constexpr uint8_t kKeySlots = 4;
}  // namespace

Status Ingest::on_logical_message(const RecordContext& context) {
  HELIUM_ASSIGN(const redo::LogicalMessage record, redo::parse_logical_message(context.record));
  const auto decode_and_verify = [&](auto decode, auto& message) {
    // Detect messages that a SQL user wrote: a SQL session is always connected to a database, whereas the compute's own
    // messages have no database and are not transactional.
    const bool by_sql = record.dbnode != 0 || record.transactional;
    const auto verdict = by_sql ? pg::AuxiliaryDecodeStatus::kForged : decode(record.payload, auxiliary_key_, message);
    if (verdict != pg::AuxiliaryDecodeStatus::kValid && is_shard_zero()) rejected_message_ = verdict;
    return verdict == pg::AuxiliaryDecodeStatus::kValid;
  };
  if (record.prefix == pg::kAuxiliaryPrefix && is_shard_zero()) {
    if (pg::AuxiliaryMessage message; decode_and_verify(pg::decode_auxiliary_message, message))
      return put_auxiliary(context, message);
  } else if (record.prefix == pg::kPageMessagePrefix) {
    if (pg::PageMessage message; decode_and_verify(pg::decode_page_message, message))
      return put_page_from_message(message);
  } else if (record.prefix == wire::kSourceTimesPrefix && record.payload.size() == 24) {
    // Any session can write this message. The control plane uses the times only where a follower was the only writer.
    const auto field = [&](size_t i) { return std::byteswap(load<int64_t>(&record.payload[8 * i])); };
    source_batch_.next_xid = static_cast<uint32_t>(field(0));
    source_batch_.next_times = {field(1), field(2)};
    writer_.put_data(layer::Key::source_times(), encode(source_batch_));
  }
  return {};
}

// Finds the key under which a piece of a file is stored, or else a free key for it.
Result<Ingest::AuxiliaryKeys> Ingest::find_auxiliary(std::string_view path, uint64_t piece_index) const {
  Sha256 name;
  name.add(as_bytes(path));
  std::byte number[sizeof(piece_index)];
  store(number, piece_index);
  if (piece_index > 0) name.add(number);
  const uint64_t hash = load<uint64_t>(name.finish().data());
  AuxiliaryKeys keys;
  for (uint8_t slot = 0; slot < kKeySlots && !keys.existing; ++slot) {
    const Key key = Key::aux_file(hash, slot);
    HELIUM_ASSIGN(const auto stored, store_->reader().get_latest(key, Lsn::max()));
    if (!stored || stored->kind != layer::ValueKind::kData) {
      if (!keys.unused) keys.unused = key;
      continue;
    }
    HELIUM_ASSIGN(const AuxFileValue value, decode_aux_file(stored->bytes.view()));
    if (value.path == path && value.offset / pg::kAuxiliaryPieceMax == piece_index) keys.existing = key;
  }
  return keys;
}

// Removes a file's pieces from `first_index` on. Pieces are contiguous, so the search stops at the first missing one.
Status Ingest::drop_auxiliary_pieces(std::string_view path, uint64_t first_index) {
  for (uint64_t index = first_index;; ++index) {
    HELIUM_ASSIGN(const AuxiliaryKeys keys, find_auxiliary(path, index));
    if (!keys.existing) return {};
    writer_.put_tombstone(*keys.existing);
  }
}

Status Ingest::put_auxiliary(const RecordContext& context, const pg::AuxiliaryMessage& message) {
  if (message.removed) return drop_auxiliary_pieces(message.path, 0);
  HELIUM_ASSIGN(const AuxiliaryKeys keys, find_auxiliary(message.path, message.piece_index()));
  if (!keys.existing && !keys.unused) {
    // All kKeySlots keys for this hash belong to other names. So many hash collisions must be deliberate, so reject the
    // message.
    rejected_message_ = pg::AuxiliaryDecodeStatus::kUnknownName;
    return {};
  }
  writer_.put_data(
      keys.existing ? *keys.existing : *keys.unused,
      encode(AuxFileValue{context.view.end_lsn, std::string(message.path),
                          Bytes(message.content.begin(), message.content.end()), message.offset, message.file_size}));
  // After the last piece, remove any pieces left from a longer version of the file.
  const bool is_last_piece = message.offset + message.content.size() >= message.file_size;
  return is_last_piece ? drop_auxiliary_pieces(message.path, message.piece_index() + 1) : Status{};
}

}  // namespace helium::pageserver
