#include "common/base/quantity.h"

#include <fmt/format.h>

#include <charconv>
#include <span>

namespace helium {
namespace {

struct Unit {
  std::string_view name;
  uint64_t factor;
};
constexpr Unit kSizeUnits[] = {{"TB", 1ul << 40}, {"GB", 1 << 30}, {"MB", 1 << 20}, {"kB", 1 << 10}, {"B", 1}};
constexpr Unit kTimeUnits[] = {{"d", 86'400}, {"h", 3600}, {"min", 60}, {"s", 1}};

Result<uint64_t> parse_quantity(std::string_view text, std::span<const Unit> units, std::string_view what) {
  if (text == "0") return 0;
  uint64_t number = 0;
  const auto [end, error] = std::from_chars(text.begin(), text.end(), number);
  const std::string_view name(end + (end != text.end() && *end == ' '), text.end());
  for (const Unit& unit : units) {
    if (error == std::errc() && name == unit.name && number < (1ul << 62) / unit.factor) return number * unit.factor;
  }
  return fail(ErrorCode::kInvalid, fmt::format("'{}' is not a {}", text, what));
}

}  // namespace

Result<uint64_t> parse_size(std::string_view text) {
  return parse_quantity(text, kSizeUnits, "size: expected an integer and a unit (B, kB, MB, GB, TB), such as 512MB");
}

Result<uint64_t> parse_duration(std::string_view text) {
  return parse_quantity(text, kTimeUnits, "duration: expected an integer and a unit (s, min, h, d), such as 7d");
}

std::string format_size(uint64_t bytes) {
  for (const Unit& unit : kSizeUnits) {
    if (bytes >= unit.factor && unit.factor > 1)
      return fmt::format("{:.1f} {}", static_cast<double>(bytes) / static_cast<double>(unit.factor), unit.name);
  }
  return fmt::format("{} B", bytes);
}

std::string format_duration(uint64_t seconds) {
  for (const Unit& unit : kTimeUnits) {
    if (seconds > 0 && seconds % unit.factor == 0) return fmt::format("{}{}", seconds / unit.factor, unit.name);
  }
  return "0";
}

}  // namespace helium
