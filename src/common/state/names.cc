#include "common/state/names.h"

#include <fmt/format.h>

#include <algorithm>

namespace helium::state {
namespace {

bool is_letter(char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); }
bool is_digit(char c) { return c >= '0' && c <= '9'; }

std::string_view trim(std::string_view text) {
  const size_t first = text.find_first_not_of(" \t");
  if (first == std::string_view::npos) return {};
  return text.substr(first, text.find_last_not_of(" \t") - first + 1);
}

}  // namespace

Status check_name(std::string_view what, std::string_view name) {
  if (name.empty()) return fail(ErrorCode::kInvalid, fmt::format("the {} name is empty", what));
  if (name.size() > kNameLengthMax) {
    return fail(ErrorCode::kInvalid, fmt::format("the {} name has {} characters, but at most {} are allowed", what,
                                                 name.size(), kNameLengthMax));
  }
  const auto allowed = [](char c) { return is_letter(c) || is_digit(c) || c == '_' || c == '-' || c == '.'; };
  if (const auto bad = std::ranges::find_if_not(name, allowed); bad != name.end()) {
    const auto byte = static_cast<unsigned char>(*bad);
    const std::string bad_character =
        byte >= 0x20 && byte < 0x7f ? fmt::format("'{}'", *bad) : fmt::format("byte 0x{:02x}", byte);
    return fail(ErrorCode::kInvalid,
                fmt::format("invalid {} name '{}': {} is not allowed, only letters, digits, '_', '-' and '.' are", what,
                            name, bad_character));
  }
  if (!is_letter(name[0]) && !is_digit(name[0]) && name[0] != '_') {
    return fail(ErrorCode::kInvalid,
                fmt::format("invalid {} name '{}': it must begin with a letter, a digit or '_'", what, name));
  }
  return {};
}

Status check_label(std::string_view what, std::string_view name, size_t bytes_max) {
  const auto is_control = [](unsigned char c) { return c < 0x20 || c == 0x7f; };
  if (!trim(name).empty() && name.size() <= bytes_max && std::ranges::none_of(name, is_control)) return {};
  return fail(ErrorCode::kInvalid,
              fmt::format("invalid {} name: it must have 1 to {} bytes and no control characters", what, bytes_max));
}

Result<std::pair<std::string, std::string>> parse_setting(std::string_view text) {
  const size_t equals = text.find('=');
  if (equals == std::string_view::npos) {
    return fail(ErrorCode::kInvalid, fmt::format("'{}' is not a setting", text), "Use the form -c name=value.");
  }
  const std::string_view name = trim(text.substr(0, equals));
  const auto allowed = [](char c) { return is_letter(c) || is_digit(c) || c == '_' || c == '.'; };
  if (name.empty() || !std::ranges::all_of(name, allowed)) {
    return fail(ErrorCode::kInvalid, fmt::format("'{}' is not a valid PostgreSQL setting name", name),
                "Use the form -c name=value.");
  }
  return std::pair(std::string(name), std::string(trim(text.substr(equals + 1))));
}

std::string join_names(const std::vector<std::string>& names) {
  if (names.empty()) return "none yet";
  std::string text = names.front();
  for (size_t i = 1; i < names.size(); ++i) text += (i + 1 == names.size() ? " and " : ", ") + names[i];
  return text;
}

}  // namespace helium::state
