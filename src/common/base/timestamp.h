// A Timestamp is a point in time with microsecond precision, formatted like PostgreSQL's timestamptz. It is a plain
// value, and the functions are pure.

#pragma once

#include <chrono>
#include <string>
#include <string_view>

#include "common/base/result.h"

namespace helium {

using Timestamp = std::chrono::sys_time<std::chrono::microseconds>;

// Parses text such as "2026-11-22 06:00:00.25+01". Also accepts "UTC" as the zone, and the RFC 3339 forms with T, Z and
// +01:00. Returns kInvalid for malformed text, including text without a time zone.
Result<Timestamp> parse_timestamp(std::string_view text);
// Formats the time in UTC, for example "2026-11-22 05:00:00.250000+00".
std::string format_timestamp(Timestamp time);

}  // namespace helium
