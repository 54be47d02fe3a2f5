#include "proxy/session/traffic.h"

#include <algorithm>
#include <utility>

#include "common/wire/pgwire.h"

namespace helium::proxy {

std::optional<char> Traffic::Scanner::next(ByteView& bytes) {
  for (; header_size < wire::kMessageHeaderSize; bytes = bytes.subspan(1)) {
    if (bytes.empty()) return std::nullopt;
    if (header_size++ == 0)
      type = static_cast<char>(bytes[0]);
    else
      remaining_bytes = remaining_bytes << 8 | static_cast<uint8_t>(bytes[0]);
    if (header_size == wire::kMessageHeaderSize) remaining_bytes -= 4;
  }
  const size_t size = std::min<size_t>(remaining_bytes, bytes.size());
  if (size > 0) last_byte = static_cast<char>(bytes[size - 1]);
  bytes = bytes.subspan(size);
  remaining_bytes -= static_cast<uint32_t>(size);
  if (remaining_bytes > 0) return std::nullopt;
  header_size = 0;
  return type;
}

bool Traffic::is_busy() const {
  // A pending Close message does not make the session busy. It changes nothing that outlives the session, and
  // PostgreSQL holds its response back until the next Sync, which an idle client may never send.
  const bool has_request = queue().find_first_not_of('C') != std::string_view::npos;
  return has_request || current_ != 0 || is_discarding_ || in_transaction_ || client_.header_size > 0;
}

void Traffic::pop(size_t count) {
  head_ = std::min(head_ + count, requests_.size());
  if (2 * head_ < requests_.size()) return;
  requests_.erase(0, std::exchange(head_, 0));
  if (requests_.empty()) requests_.shrink_to_fit();
}

void Traffic::from_client(ByteView bytes) {
  // Bounds the queue. The socket buffers to PostgreSQL cannot hold this many requests, so PostgreSQL must already have
  // discarded or ignored any older ones, and they can be dropped.
  constexpr size_t kQueuedRequestsMax = 1 << 17;
  while (const std::optional<char> type = client_.next(bytes)) {
    if (*type == 'd' || *type == 'H' || *type == 'X') continue;  // CopyData, Flush and Terminate get no response
    requests_ += *type == 'f' ? 'c' : *type;                     // CopyFail ends a COPY as CopyDone does
    if (queue().size() > kQueuedRequestsMax) pop();
    drop_stray_copy_ends();
  }
}

void Traffic::from_server(ByteView bytes) {
  while (const std::optional<char> type = server_.next(bytes)) {
    if (*type == 'N' || *type == 'A' || *type == 'S') continue;  // asynchronous messages, which can come at any time
    *type == 'Z' ? on_ready() : on_response(*type);
    drop_stray_copy_ends();
  }
}

// Outside a COPY, PostgreSQL ignores CopyDone and CopyFail.
void Traffic::drop_stray_copy_ends() {
  while (current_ == 0 && front() == 'c') pop();
}

void Traffic::on_response(char type) {
  may_repeat_ready_ = false;
  if (current_ == 0) {
    // Sync has no response other than an error or ReadyForQuery, so any other response means that PostgreSQL has
    // already consumed the Syncs at the front of the queue.
    while (type != 'E' && front() == 'S') pop();
    current_ = front();
    pop();
  }
  if (type == 'G') in_copy_ = true;
  if (in_copy_ && (type == 'C' || type == 'E')) end_copy(type == 'E');
  // Query, FunctionCall and Sync end only with ReadyForQuery, which on_ready() handles.
  if (current_ == 0 || current_ == 'Q' || current_ == 'F' || current_ == 'S') return;

  if (current_ != 'C') in_transaction_ = true;  // at least an implicit transaction, until the next ReadyForQuery
  if (type == 'E') is_discarding_ = true;
  // These message types end the current request: ErrorResponse, and the last response to Parse, Bind, Close, Describe
  // (two kinds) and Execute (three kinds).
  if (std::string_view("E123TnCIs").contains(type)) current_ = 0;
}

// Removes the Syncs and the CopyDone of a finished COPY FROM STDIN from the queue. PostgreSQL has ignored every Sync up
// to the CopyDone, unless the COPY failed before it read them. The responses do not show how far it has read, so a
// ReadyForQuery may still come for each of them.
void Traffic::end_copy(bool has_failed) {
  in_copy_ = false;
  may_repeat_ready_ = has_failed && front() == 'S';
  while (front() == 'S') pop();
  if (front() == 'c') pop();
}

void Traffic::on_ready() {
  in_transaction_ = server_.last_byte != 'I';
  in_copy_ = false;
  const bool was_discarding = std::exchange(is_discarding_, false);
  if (std::exchange(current_, 0) != 0) return;
  if (!was_discarding && may_repeat_ready_ && front() != 'S') return;
  if (!was_discarding && (front() == 'Q' || front() == 'F')) return pop();
  if (const size_t sync = queue().find('S'); sync != std::string_view::npos) pop(sync + 1);
}

}  // namespace helium::proxy
