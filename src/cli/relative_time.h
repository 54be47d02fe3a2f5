// Parses times as people type them, such as "10 minutes ago". The functions are pure.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "common/base/timestamp.h"

namespace helium::cli {

// Parses "now", "yesterday", "DURATION ago" and "in DURATION". A duration is one or more pairs of a number and a unit
// from seconds to weeks, such as "1 hour 30 minutes", "an hour" or "90s". Returns nullopt for any other text.
std::optional<Timestamp> parse_relative_time(std::string_view text, Timestamp now);
// Also accepts what parse_timestamp() does. Returns kInvalid with examples.
Result<Timestamp> parse_time(std::string_view text, Timestamp now);
// Formats a time for the API, for example "2026-11-22T05:00:00.250000Z".
std::string format_rfc3339(Timestamp time);

inline Timestamp current_time() {
  return std::chrono::time_point_cast<Timestamp::duration>(std::chrono::system_clock::now());
}

}  // namespace helium::cli
