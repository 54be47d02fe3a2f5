// Measures JSON from an untrusted source before it is parsed. Copying, comparing and printing a JSON value are
// recursive, so deep nesting would overflow the stack. A value also takes about 30 times the memory of its shortest
// text.

#pragma once

#include <algorithm>
#include <string_view>

namespace helium {

struct JsonShape {
  size_t depth = 0;
  size_t values = 0;  // An upper bound for the number of values in arrays and objects.
};

// `text` need not be valid JSON.
constexpr JsonShape measure_json(std::string_view text) {
  JsonShape shape;
  bool is_in_string = false;
  for (size_t at = 0, depth = 0; at < text.size(); ++at) {
    const char c = text[at];
    if (c == '"') {
      is_in_string = !is_in_string;
    } else if (is_in_string) {
      at += c == '\\';
    } else {
      shape.values += c == ',' || c == '[' || c == '{';
      if (c == '[' || c == '{') shape.depth = std::max(shape.depth, ++depth);
      if ((c == ']' || c == '}') && depth > 0) --depth;
    }
  }
  return shape;
}

// Returns true if the text is nested more deeply than any message of Helium.
constexpr bool is_nested_too_deeply(std::string_view text) { return measure_json(text).depth > 64; }
// Also returns true if it has more values than any response of an agent.
constexpr bool is_too_complex(std::string_view text) {
  return is_nested_too_deeply(text) || measure_json(text).values > 200'000;
}

}  // namespace helium
