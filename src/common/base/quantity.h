// Parses and formats human-readable sizes and durations with PostgreSQL's units. The functions are pure. Parsing fails
// with kInvalid and a message that lists the valid units.

#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "common/base/result.h"

namespace helium {

// Parses text such as "512MB" into bytes. The units are B, kB, MB, GB and TB, each 1024 times the previous one.
Result<uint64_t> parse_size(std::string_view text);
// Parses text such as "7d" into seconds. The units are s, min, h and d. Only 0 may omit the unit.
Result<uint64_t> parse_duration(std::string_view text);
std::string format_size(uint64_t bytes);        // Returns rounded text such as "23.4 MB".
std::string format_duration(uint64_t seconds);  // Returns exact text such as "36h".

}  // namespace helium
