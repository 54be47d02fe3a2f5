// The HTTP messages and errors of the Data API, and functions for their text. The types are plain values, and the
// functions are pure.

#pragma once

#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace helium::postgrest {

using Names = std::vector<std::string>;
using Pairs = std::vector<std::pair<std::string, std::string>>;

struct Response {
  int status = 200;
  Pairs headers{};  // The names are in lower case.
  std::string body{};
};

// An error in PostgREST's form. `code` is one of its PGRST codes, or an SQLSTATE.
struct RestError {
  int status = 400;
  std::string code, message, details{}, hint{};
  Pairs headers{};
  bool has_json_details = false;  // True if `details` is a JSON value, and not a sentence.
};
template <typename T>
using RestResult = std::expected<T, RestError>;

// Throws a RestError.
[[noreturn, gnu::cold]] void reject(int status, std::string_view code, std::string_view message,
                                    std::string_view details = "", std::string_view hint = "");

// Returns the value of the first pair with this name, or an empty string.
std::string_view value_of(const Pairs& pairs, std::string_view name);
bool has_name(const Names& names, std::string_view name);
std::string join(const Names& parts, std::string_view separator);
std::string to_lower(std::string_view text);
std::string_view trim(std::string_view text);
// Returns the parts between the separators, trimmed, and without the empty ones.
std::vector<std::string_view> split(std::string_view text, char separator);
// Returns the number if `text` is exactly one decimal number.
std::optional<int64_t> to_integer(std::string_view text);
// Returns a JSON string. Invalid UTF-8 is replaced.
std::string json_string(std::string_view text);

// Decodes %XX. A '%' without two hex digits stays, because clients write `like.%x%`.
std::string decode_url(std::string_view text);
// Decodes a query string or a form. Throws for a zero byte, and for a parameter without a '='.
Pairs decode_parameters(std::string_view text);

}  // namespace helium::postgrest
