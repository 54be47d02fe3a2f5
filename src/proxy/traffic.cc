#include "proxy/traffic.h"

#include <algorithm>
#include <utility>

#include "wire/pgwire.h"

namespace helium::proxy {

std::optional<char> Traffic::Scanner::next(ByteView& bytes) {
  for (; header_size < wire::kMessageHeaderSize; bytes = bytes.subspan(1)) {
    if (bytes.empty()) return std::nullopt;
    if (header_size++ == 0) type = static_cast<char>(bytes[0]);
    else left = left << 8 | static_cast<uint8_t>(bytes[0]);
    if (header_size == wire::kMessageHeaderSize) left -= 4;
  }
  const size_t size = std::min<size_t>(left, bytes.size());
  if (size > 0) last_byte = static_cast<char>(bytes[size - 1]);
  bytes = bytes.subspan(size);
  left -= static_cast<uint32_t>(size);
  if (left > 0) return std::nullopt;
  header_size = 0;
  return type;
}

void Traffic::from_client(ByteView bytes) {
  while (const std::optional<char> type = client_.next(bytes)) {
    switch (*type) {
      case 'S':  // Sync, Query, FunctionCall
      case 'Q':
      case 'F':
        syncs_in_a_row_ = *type == 'S' ? syncs_in_a_row_ + 1 : 0;
        lacks_sync_ = false;
        ++unanswered_;
        break;
      case 'c':  // CopyDone, CopyFail: PostgreSQL has ignored each Sync since the Execute, and waits for another
      case 'f':
        lacks_sync_ |= syncs_in_a_row_ > 0;
        unanswered_ -= std::min(unanswered_, std::exchange(syncs_in_a_row_, 0));
        break;
      case 'd':  // CopyData, Flush, Terminate
      case 'H':
      case 'X': break;
      default:
        lacks_sync_ = true;
        syncs_in_a_row_ = 0;
    }
  }
}

void Traffic::from_server(ByteView bytes) {
  while (const std::optional<char> type = server_.next(bytes)) {
    if (*type != 'Z') continue;
    if (unanswered_ > 0) --unanswered_;
    in_transaction_ = server_.last_byte != 'I';
  }
}

}  // namespace helium::proxy
