// Traffic determines whether a session is idle, from the bytes that pass in both directions after BackendKeyData.
//
// It queues the types of the client's requests and matches PostgreSQL's responses to them. Not every request gets a
// response. After an error in the extended protocol, PostgreSQL discards everything up to the next Sync, and during
// COPY FROM STDIN it ignores Sync. Traffic reads only message headers, never changes or refuses a message, and does no
// I/O.
// Source: PostgreSQL 18 documentation, "Frontend/Backend Protocol", section "Message Flow".

#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "common/base/bytes.h"

namespace helium::proxy {

class Traffic {
 public:
  void from_client(ByteView bytes);
  void from_server(ByteView bytes);
  // True while a request is unanswered or incomplete, or a transaction is open, even an implicit one that awaits Sync.
  // A session is busy until its first ReadyForQuery.
  bool is_busy() const;

 private:
  struct Scanner {
    // Consumes bytes up to the end of the current message. Returns the message type if the end was reached.
    std::optional<char> next(ByteView& bytes);
    char type = 0, last_byte = 0;
    uint8_t header_size = 0;
    uint32_t remaining_bytes = 0;
  };

  void on_response(char type);
  void on_ready();
  void end_copy(bool has_failed);
  void drop_stray_copy_ends();
  std::string_view queue() const { return std::string_view(requests_).substr(head_); }
  char front() const { return queue().empty() ? '\0' : queue().front(); }
  void pop(size_t count = 1);

  Scanner client_, server_;
  // A queue of the message types of the client's requests that PostgreSQL has not begun to respond to, oldest first.
  // The queue starts at index head_.
  std::string requests_;
  size_t head_ = 0;
  // The message type of the request that PostgreSQL is responding to, or 0 if there is none. It starts as 'Q', because
  // the login ends with ReadyForQuery just as a Query does.
  char current_ = 'Q';
  bool in_copy_ = false;           // PostgreSQL reads the data of COPY FROM STDIN
  bool is_discarding_ = false;     // PostgreSQL discards requests up to the next Sync
  bool may_repeat_ready_ = false;  // a COPY has failed, and PostgreSQL may still respond to Syncs sent during it
  bool in_transaction_ = false;
};

}  // namespace helium::proxy
