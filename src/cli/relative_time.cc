#include "cli/relative_time.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <charconv>
#include <vector>

namespace helium::cli {
namespace {

// Splits the text at spaces and after each number, and converts it to lower case.
std::vector<std::string> time_words(std::string_view text) {
  std::vector<std::string> words(1);
  for (const unsigned char c : text) {
    const std::string& last = words.back();
    if (!last.empty() && (c == ' ' || (last.back() <= '9') != (c <= '9'))) words.emplace_back();
    if (c != ' ') words.back() += static_cast<char>(std::tolower(c));
  }
  if (words.back().empty()) words.pop_back();
  return words;
}

std::optional<int64_t> seconds_per_unit(const std::string& unit) {
  const std::pair<std::vector<std::string_view>, int64_t> kUnits[] = {{{"s", "sec", "secs", "second", "seconds"}, 1},
                                                                      {{"m", "min", "mins", "minute", "minutes"}, 60},
                                                                      {{"h", "hour", "hours"}, 3600},
                                                                      {{"d", "day", "days"}, 86'400},
                                                                      {{"w", "week", "weeks"}, 7 * 86'400}};
  for (const auto& [names, seconds] : kUnits) {
    if (std::ranges::count(names, unit) > 0) return seconds;
  }
  return std::nullopt;
}

std::optional<std::chrono::seconds> sum_durations(const std::vector<std::string>& words) {
  constexpr int64_t kSecondsMax = int64_t{50} * 365 * 86'400;
  if (words.empty() || words.size() % 2 != 0) return std::nullopt;
  int64_t total = 0;
  for (size_t i = 0; i < words.size(); i += 2) {
    const std::string number = words[i] == "a" || words[i] == "an" ? "1" : words[i];
    uint32_t count = 0;
    const auto [end, error] = std::from_chars(number.data(), number.data() + number.size(), count);
    const std::optional<int64_t> unit = seconds_per_unit(words[i + 1]);
    if (error != std::errc() || end != number.data() + number.size() || !unit) return std::nullopt;
    total += count * *unit;
    if (total > kSecondsMax) return std::nullopt;
  }
  return std::chrono::seconds(total);
}

}  // namespace

std::optional<Timestamp> parse_relative_time(std::string_view text, Timestamp now) {
  std::vector<std::string> words = time_words(text);
  if (words.empty()) return std::nullopt;
  if (words.size() == 1 && words[0] == "now") return now;
  if (words.size() == 1 && words[0] == "yesterday")
    return std::chrono::floor<std::chrono::seconds>(now) - std::chrono::days(1);
  const bool is_past = words.back() == "ago";
  if (!is_past && words.front() != "in") return std::nullopt;
  words.erase(is_past ? words.end() - 1 : words.begin());
  const std::optional<std::chrono::seconds> duration = sum_durations(words);
  if (!duration) return std::nullopt;
  // A branch that follows a busy source in the logical mode has a state for each full second, but not between them.
  if (is_past && *duration >= std::chrono::minutes(1)) now = std::chrono::floor<std::chrono::seconds>(now);
  return is_past ? now - *duration : now + *duration;
}

Result<Timestamp> parse_time(std::string_view text, Timestamp now) {
  if (const std::optional<Timestamp> relative = parse_relative_time(text, now)) return *relative;
  if (const Result<Timestamp> absolute = parse_timestamp(text)) return absolute;
  return fail(ErrorCode::kInvalid, fmt::format("invalid time '{}'", text),
              "Write it like '10 minutes ago' or 'in 2 days', or with a time zone, like '2026-11-22 06:00:00+00'.");
}

std::string format_rfc3339(Timestamp time) {
  std::string text = format_timestamp(time);
  text[text.find(' ')] = 'T';
  return text.substr(0, text.rfind('+')) + "Z";
}

}  // namespace helium::cli
