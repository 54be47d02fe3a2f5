// Auxiliary files: what logical messages of the compute's carry (pg/auxiliary_file.h), a key for each file.
//
// Any SQL user can write a logical message: one that is not the compute's changes nothing and is counted. A branch starts
// without its parent's slots and what belongs to them: what was noted up to the branch point does not count there.

#include "pageserver/ingest.h"
#include "redo/side_effects.h"

namespace helium::pageserver {

using layer::Key;

namespace {
constexpr uint8_t kKeySlots = 4;  // names whose hashes collide are told apart by the key's slot
}  // namespace

Status Ingest::on_logical_message(const Context& context) {
  HELIUM_ASSIGN(const redo::LogicalMessage record, redo::parse_logical_message(context.record));
  const auto is_good = [&](auto decode, auto& message) {
    const bool by_sql = record.dbnode != 0 || record.transactional;  // whoever runs SQL is connected to a database
    const auto verdict = by_sql ? pg::AuxiliaryVerdict::kForged : decode(record.payload, auxiliary_key_, message);
    if (verdict != pg::AuxiliaryVerdict::kGood) refused_message_ = verdict;
    return verdict == pg::AuxiliaryVerdict::kGood;
  };
  if (record.prefix == pg::kAuxiliaryPrefix) {
    if (pg::AuxiliaryMessage message; is_good(pg::decode_auxiliary_message, message)) return put_auxiliary(context, message);
  } else if (record.prefix == pg::kPageMessagePrefix) {
    if (pg::PageMessage message; is_good(pg::decode_page_message, message)) return put_carried_page(message);
  }
  return {};
}

// The key of a file's piece, and a free one for it.
Result<Ingest::AuxiliaryPlace> Ingest::find_auxiliary(std::string_view path, uint64_t piece_index) const {
  Sha256 name;
  name.add(as_bytes(path));
  std::byte number[sizeof(piece_index)];
  store(number, piece_index);
  if (piece_index > 0) name.add(number);
  const uint64_t hash = load<uint64_t>(name.finish().data());
  AuxiliaryPlace place;
  for (uint8_t slot = 0; slot < kKeySlots && !place.present; ++slot) {
    const Key key = Key::aux_file(hash, slot);
    HELIUM_ASSIGN(const auto stored, store_->get_latest(key, Lsn::max()));
    if (!stored || stored->kind != layer::ValueKind::kData) {
      if (!place.unused) place.unused = key;
      continue;
    }
    HELIUM_ASSIGN(const AuxFileValue value, decode_aux_file(stored->bytes.view()));
    if (value.path == path && value.offset / pg::kAuxiliaryPieceMax == piece_index) place.present = key;
  }
  return place;
}

// Pieces of a file have no gap: what is behind the first absent one is absent.
Status Ingest::drop_auxiliary_pieces(std::string_view path, uint64_t first_index) {
  for (uint64_t index = first_index;; ++index) {
    HELIUM_ASSIGN(const AuxiliaryPlace place, find_auxiliary(path, index));
    if (!place.present) return {};
    out_.put_tombstone(*place.present);
  }
}

Status Ingest::put_auxiliary(const Context& context, const pg::AuxiliaryMessage& message) {
  if (message.removed) return drop_auxiliary_pieces(message.path, 0);
  HELIUM_ASSIGN(const AuxiliaryPlace place, find_auxiliary(message.path, message.piece_index()));
  if (!place.present && !place.unused) {
    refused_message_ = pg::AuxiliaryVerdict::kUnknownName;  // somebody looks for names that collide
    return {};
  }
  out_.put_data(place.present ? *place.present : *place.unused,
                encode(AuxFileValue{context.view.end_lsn, std::string(message.path),
                                    Bytes(message.content.begin(), message.content.end()), message.offset, message.file_size}));
  // The file may have been longer.
  const bool last = message.offset + message.content.size() >= message.file_size;
  return last ? drop_auxiliary_pieces(message.path, message.piece_index() + 1) : Status{};
}

}  // namespace helium::pageserver
