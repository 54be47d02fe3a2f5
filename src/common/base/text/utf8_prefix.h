// Shortens UTF-8 text without splitting a character. Source: RFC 3629.
#pragma once

#include <cstddef>
#include <string_view>

namespace helium {

// Returns the longest prefix of at most `bytes_max` bytes that does not end inside a character.
inline std::string_view utf8_prefix(std::string_view text, size_t bytes_max) {
  if (text.size() <= bytes_max) return text;
  size_t size = bytes_max;
  while (size > 0 && (static_cast<unsigned char>(text[size]) & 0xc0) == 0x80) --size;
  return text.substr(0, size);
}

}  // namespace helium
