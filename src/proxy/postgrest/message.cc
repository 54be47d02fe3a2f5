#include "proxy/postgrest/message.h"

#include <algorithm>
#include <charconv>
#include <nlohmann/json.hpp>

namespace helium::postgrest {

void reject(int status, std::string_view code, std::string_view message, std::string_view details,
            std::string_view hint) {
  throw RestError{status, std::string(code), std::string(message), std::string(details), std::string(hint)};
}

std::string_view value_of(const Pairs& pairs, std::string_view name) {
  for (const auto& pair : pairs) {
    if (pair.first == name) return pair.second;
  }
  return {};
}

bool has_name(const Names& names, std::string_view name) {
  return std::find(names.begin(), names.end(), name) != names.end();
}

std::string join(const Names& parts, std::string_view separator) {
  std::string text;
  for (size_t i = 0; i < parts.size(); ++i) text.append(i > 0 ? separator : "").append(parts[i]);
  return text;
}

std::string to_lower(std::string_view text) {
  std::string lower(text);
  for (char& c : lower) c = c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
  return lower;
}

std::string_view trim(std::string_view text) {
  while (text.starts_with(' ') || text.starts_with('\t')) text.remove_prefix(1);
  while (text.ends_with(' ') || text.ends_with('\t')) text.remove_suffix(1);
  return text;
}

std::vector<std::string_view> split(std::string_view text, char separator) {
  std::vector<std::string_view> parts;
  for (size_t at = 0, end = 0; at < text.size(); at = end + 1) {
    end = std::min(text.find(separator, at), text.size());
    if (const std::string_view part = trim(text.substr(at, end - at)); !part.empty()) parts.push_back(part);
  }
  return parts;
}

std::optional<int64_t> to_integer(std::string_view text) {
  int64_t number = 0;
  const std::from_chars_result result = std::from_chars(text.begin(), text.end(), number);
  return result.ec == std::errc() && result.ptr == text.end() ? std::optional(number) : std::nullopt;
}

std::string json_string(std::string_view text) {
  return nlohmann::json(text).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

std::string decode_url(std::string_view text) {
  std::string decoded;
  for (size_t i = 0; i < text.size(); ++i) {
    unsigned char byte = 0;
    const std::string_view digits = text.substr(i + 1, 2);
    const bool is_escape = text[i] == '%' && digits.size() == 2 &&
                           std::from_chars(digits.begin(), digits.end(), byte, 16).ptr == digits.end();
    decoded += is_escape ? static_cast<char>(byte) : text[i];
    if (is_escape) i += 2;
  }
  return decoded;
}

Pairs decode_parameters(std::string_view text) {
  constexpr size_t kParametersMax = 10'000;
  Pairs parameters;
  for (size_t at = 0, end = 0; at < text.size(); at = end + 1) {
    end = std::min(text.find('&', at), text.size());
    std::string part(text.substr(at, end - at));
    if (part.empty()) continue;
    std::replace(part.begin(), part.end(), '+', ' ');
    // PostgREST ignores such a parameter, so a mistyped filter would make a write affect all rows.
    const size_t equals = part.find('=');
    if (equals == part.npos) reject(400, "PGRST100", "A parameter has no value", part.substr(0, 100));
    if (parameters.size() == kParametersMax) reject(400, "PGRST100", "The request has too many parameters");
    const auto& [name, value] =
        parameters.emplace_back(decode_url(part.substr(0, equals)), decode_url(part.substr(equals + 1)));
    if (name.contains('\0') || value.contains('\0')) reject(400, "PGRST100", "A parameter contains a zero byte");
  }
  return parameters;
}

}  // namespace helium::postgrest
