// Timestamp: a moment, to the microsecond, written as PostgreSQL prints a timestamptz. Plain values and pure functions.

#pragma once

#include <chrono>
#include <string>
#include <string_view>

#include "base/result.h"

namespace helium {

using Timestamp = std::chrono::sys_time<std::chrono::microseconds>;

// "2026-11-22 06:00:00.25+01", also with UTC, or with T, Z and +01:00 as in RFC 3339. Errors: kInvalid, also without a zone:
// nobody guesses.
Result<Timestamp> parse_timestamp(std::string_view text);
// In UTC: "2026-11-22 05:00:00.250000+00".
std::string format_timestamp(Timestamp time);

}  // namespace helium
