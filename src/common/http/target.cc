#include "common/http/target.h"

#include <algorithm>

#include "common/base/text/percent_encoding.h"

namespace helium::http {
namespace {

std::string_view take_until(std::string_view& text, char separator) {
  const std::string_view front = text.substr(0, text.find(separator));
  text.remove_prefix(std::min(text.size(), front.size() + 1));
  return front;
}

Result<std::string> decode_component(std::string_view text) {
  HELIUM_ASSIGN(std::string decoded, percent_decode(text));
  if (decoded.contains('\0')) return fail(ErrorCode::kInvalid, "the URL must not contain a NUL byte");
  return decoded;
}

// In a query, '+' stands for a space.
Result<std::string> decode_query_component(std::string_view text) {
  std::string with_spaces(text);
  std::ranges::replace(with_spaces, '+', ' ');
  return decode_component(with_spaces);
}

}  // namespace

Result<Target> parse_target(std::string_view text) {
  if (!text.starts_with('/')) return fail(ErrorCode::kInvalid, "the URL path must start with '/'");
  Target target;
  for (std::string_view path = take_until(text, '?').substr(1); !path.empty();) {
    HELIUM_ASSIGN(std::string segment, decode_component(take_until(path, '/')));
    if (segment == "." || segment == "..")
      return fail(ErrorCode::kInvalid, "the URL path must not contain '.' or '..'");
    target.path.push_back(std::move(segment));
  }
  while (!text.empty()) {
    std::string_view pair = take_until(text, '&');
    HELIUM_ASSIGN(const std::string name, decode_query_component(take_until(pair, '=')));
    HELIUM_ASSIGN(const std::string value, decode_query_component(pair));
    if (const auto [parameter, is_new] = target.query.emplace(name, value); !is_new) parameter->second += "," + value;
  }
  return target;
}

}  // namespace helium::http
