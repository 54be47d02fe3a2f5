#include "follower/logical/pgoutput.h"

#include <bit>
#include "common/base/bytes.h"
#include "common/wire/pgwire.h"

namespace helium::follower::logical {
namespace {

std::string read_name(ByteReader& in) {
  std::string name;
  while (const uint8_t each = in.u8()) name += static_cast<char>(each);
  return name;
}

bool read_tuple(ByteReader& in, Tuple& tuple) {
  const size_t count = std::byteswap(in.u16());
  if (count > in.remaining()) return false;
  tuple.resize(count);
  for (Field& field : tuple) {
    field.state = static_cast<Field::State>(in.u8());
    if (field.state == Field::kNull || field.state == Field::kUnchanged) continue;
    field.text = as_text(in.raw(std::byteswap(in.u32())));
    if (field.state != Field::kText || field.text.contains('\0')) return false;
  }
  return true;
}

bool read_change(ByteReader& in, RowChange& change) {
  uint8_t marker = in.u8();
  if (change.kind != RowChange::kInsert && (marker == 'K' || marker == 'O')) {
    if (!read_tuple(in, change.before)) return false;
    if (change.kind == RowChange::kDelete) return true;
    marker = in.u8();
  }
  return change.kind != RowChange::kDelete && marker == 'N' && read_tuple(in, change.after);
}

}  // namespace

Result<Message> parse_pgoutput(std::string_view bytes) {
  ByteReader in(as_bytes(bytes));
  Message message;
  bool is_valid = true;
  switch (const uint8_t type = in.u8()) {
    case 'B':
      message.kind = Message::kBegin;
      message.lsn = Lsn(std::byteswap(in.u64()));
      message.commit_time = static_cast<int64_t>(std::byteswap(in.u64()) + 1000 * wire::pg_time_to_unix_millis(0));
      message.xid = std::byteswap(in.u32());
      break;
    case 'C':
      message.kind = Message::kCommit;
      in.raw(1 + 8);  // Flags, and the start of the record.
      message.lsn = Lsn(std::byteswap(in.u64()));
      in.raw(8);  // The commit time again.
      break;
    case 'R':
      message.kind = Message::kRelation;
      message.table = std::byteswap(in.u32());
      read_name(in);  // The schema.
      read_name(in);  // The table.
      in.raw(1);      // relreplident
      for (int left = std::byteswap(in.u16()); left > 0 && !in.failed(); --left) {
        const bool is_identity = in.u8() & 1;
        message.columns.push_back({read_name(in), is_identity});
        in.raw(4 + 4);  // The type and its modifier.
      }
      break;
    case 'I':
    case 'U':
    case 'D':
      message.kind = Message::kChange;
      message.table = std::byteswap(in.u32());
      message.change.kind = static_cast<RowChange::Kind>(type);
      is_valid = read_change(in, message.change);
      break;
    // Origins and types are not needed. A truncation shows in the catalog, because the table gets a new file.
    case 'O':
    case 'Y':
    case 'T': return message;
    default: is_valid = false;
  }
  if (!is_valid || !in.done()) return fail(ErrorCode::kCorrupt, "the source sent a malformed pgoutput message");
  return message;
}

}  // namespace helium::follower::logical
