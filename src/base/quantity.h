// Sizes and durations as people write them, with PostgreSQL's units. Pure. Errors: kInvalid, naming the units.

#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/result.h"

namespace helium {

Result<uint64_t> parse_size(std::string_view text);      // bytes of "512MB"; B, kB, MB, GB, TB, each 1024 times the last
Result<uint64_t> parse_duration(std::string_view text);  // seconds of "7d"; s, min, h, d. Only 0 needs no unit
std::string format_size(uint64_t bytes);                 // "23.4 MB"
std::string format_duration(uint64_t seconds);           // "36h", exactly

}  // namespace helium
