// Reads and writes the parts of PostgreSQL's messages in strings. Reading past the end gives empty results, and is
// recorded. The functions are pure.

#pragma once

#include <algorithm>
#include <cstdint>
#include <initializer_list>
#include <string>
#include <string_view>

#include "common/wire/pgwire.h"

namespace helium::proxy {

inline constexpr std::string_view kZeroByte{"", 1};

inline void append_message_header(std::string& out, char type, size_t payload_size) {
  out += type;
  for (int shift = 24; shift >= 0; shift -= 8) out += static_cast<char>((payload_size + 4) >> shift);
}

// Appends a message whose payload consists of `parts`.
inline void append_message(std::string& out, char type, std::initializer_list<std::string_view> parts = {}) {
  size_t size = 0;
  for (const std::string_view part : parts) size += part.size();
  append_message_header(out, type, size);
  for (const std::string_view part : parts) out += part;
}

class FieldReader {
 public:
  explicit FieldReader(std::string_view bytes) : rest_(bytes) {}

  std::string_view bytes(size_t size) {
    if (size > rest_.size()) is_truncated_ = true;
    const std::string_view part = rest_.substr(0, size);
    rest_.remove_prefix(part.size());
    return part;
  }
  uint32_t number(size_t size) {  // big-endian, of at most 4 bytes
    uint32_t value = 0;
    for (const char byte : bytes(size)) value = value << 8 | static_cast<uint8_t>(byte);
    return value;
  }
  std::string_view text() {  // without its zero byte
    const std::string_view part = bytes(rest_.find('\0'));
    bytes(1);
    return part;
  }
  std::string_view rest() const { return rest_; }
  bool is_truncated() const { return is_truncated_; }

 private:
  std::string_view rest_;
  bool is_truncated_ = false;
};

// Returns the payload size in the header at the start of `bytes`. An invalid length gives a size above INT32_MAX.
inline size_t payload_size_of(std::string_view bytes) { return FieldReader(bytes.substr(1)).number(4) - 4u; }

// Returns one field of an ErrorResponse payload, or an empty string if the field is absent.
inline std::string_view error_field(std::string_view payload, char code) {
  for (FieldReader fields(payload); !fields.rest().empty();) {
    const std::string_view field = fields.text();
    if (field.starts_with(code)) return field.substr(1);
  }
  return {};
}

}  // namespace helium::proxy
