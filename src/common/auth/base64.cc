#include "common/auth/base64.h"

namespace helium::auth {
namespace {

std::string_view alphabet_of(Base64 kind) {
  return kind == Base64::kUrl ? "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
                              : "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
}

}  // namespace

std::string to_base64(ByteView bytes, Base64 kind) {
  const std::string_view alphabet = alphabet_of(kind);
  std::string text;
  uint32_t bits = 0, count = 0;
  for (const std::byte byte : bytes) {
    bits = bits << 8 | std::to_integer<uint32_t>(byte);
    for (count += 8; count >= 6; count -= 6) text += alphabet[bits >> (count - 6) & 63];
  }
  if (count > 0) text += alphabet[bits << (6 - count) & 63];
  while (kind == Base64::kPadded && text.size() % 4 != 0) text += '=';
  return text;
}

std::optional<Bytes> from_base64(std::string_view text, Base64 kind) {
  Bytes bytes;
  uint32_t bits = 0, count = 0;
  for (const char letter : text.substr(0, text.find('='))) {
    const size_t value = alphabet_of(kind).find(letter);
    if (value == std::string_view::npos) return std::nullopt;
    bits = bits << 6 | static_cast<uint32_t>(value);
    for (count += 6; count >= 8; count -= 8) bytes.push_back(static_cast<std::byte>(bits >> (count - 8) & 255));
  }
  if (to_base64(bytes, kind) != text) return std::nullopt;
  return bytes;
}

}  // namespace helium::auth
