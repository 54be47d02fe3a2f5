// Traffic: whether a session is at rest, from the bytes that pass in both directions behind its first ReadyForQuery.
//
// It reads headers only, keeps no bytes, and refuses nothing: PostgreSQL judges. In doubt a session is busy. Pure.

#pragma once

#include <cstdint>
#include <optional>

#include "base/bytes.h"

namespace helium::proxy {

class Traffic {
 public:
  void from_client(ByteView bytes);
  void from_server(ByteView bytes);
  // Something sent lacks its ReadyForQuery, or a transaction is open.
  bool is_busy() const { return unanswered_ > 0 || lacks_sync_ || in_transaction_ || client_.header_size > 0; }

 private:
  struct Scanner {
    // Takes bytes up to the end of a message, and gives its type if that was reached.
    std::optional<char> next(ByteView& bytes);
    char type = 0, last_byte = 0;
    uint8_t header_size = 0;
    uint32_t left = 0;
  };

  Scanner client_, server_;
  uint64_t unanswered_ = 0;
  uint64_t syncs_in_a_row_ = 0;
  bool lacks_sync_ = false;
  bool in_transaction_ = false;
};

}  // namespace helium::proxy
