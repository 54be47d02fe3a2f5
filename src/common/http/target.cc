#include "common/http/target.h"

#include <fmt/format.h>

#include <cctype>
#include <charconv>

namespace helium::net {
namespace {

std::string_view take_until(std::string_view& text, char separator) {
  const std::string_view front = text.substr(0, text.find(separator));
  text.remove_prefix(std::min(text.size(), front.size() + 1));
  return front;
}

Result<std::string> percent_decode(std::string_view text, bool plus_is_blank) {
  std::string decoded;
  for (size_t i = 0; i < text.size(); ++i) {
    uint8_t byte = text[i] == '+' && plus_is_blank ? ' ' : text[i];
    if (byte == '%') {
      if (text.size() - i < 3 || std::from_chars(text.data() + i + 1, text.data() + i + 3, byte, 16).ptr != text.data() + i + 3)
        return fail(ErrorCode::kInvalid, "a percent sign in the URL is not followed by two hex digits");
      i += 2;
    }
    if (byte == 0) return fail(ErrorCode::kInvalid, "the URL holds a NUL");
    decoded += static_cast<char>(byte);
  }
  return decoded;
}

}  // namespace

Result<Target> parse_target(std::string_view text) {
  if (!text.starts_with('/')) return fail(ErrorCode::kInvalid, "the path does not begin with a slash");
  Target target;
  for (std::string_view path = take_until(text, '?').substr(1); !path.empty();) {
    HELIUM_ASSIGN(std::string segment, percent_decode(take_until(path, '/'), false));
    if (segment == "." || segment == "..") return fail(ErrorCode::kInvalid, "the path has a segment of dots");
    target.path.push_back(std::move(segment));
  }
  while (!text.empty()) {
    std::string_view pair = take_until(text, '&');
    HELIUM_ASSIGN(const std::string name, percent_decode(take_until(pair, '='), true));
    HELIUM_ASSIGN(const std::string value, percent_decode(pair, true));
    if (const auto [place, is_new] = target.query.emplace(name, value); !is_new) place->second += "," + value;
  }
  return target;
}

std::string percent_encode(std::string_view text) {
  std::string encoded;
  for (const unsigned char c : text) {
    if (std::isalnum(c) || c == '-' || c == '_' || c == '.' || c == '~') encoded += static_cast<char>(c);
    else encoded += fmt::format("%{:02X}", c);
  }
  return encoded;
}

}  // namespace helium::net
