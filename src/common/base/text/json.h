// Parses JSON. Use these functions instead of json::parse(), so that the parser is compiled once and always optimized.
// They are thread safe. Check text from an untrusted source with json_depth.h first.

#pragma once

#include <nlohmann/json.hpp>
#include <string_view>

namespace helium {

// Throws nlohmann::json::exception if the text is invalid. `callback` sees each value, as in json::parse().
nlohmann::json parse_json(std::string_view text, const nlohmann::json::parser_callback_t& callback = nullptr);

// Returns a value for which is_discarded() is true if the text is invalid.
nlohmann::json try_parse_json(std::string_view text, const nlohmann::json::parser_callback_t& callback = nullptr);

}  // namespace helium
