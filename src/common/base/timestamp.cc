#include "common/base/timestamp.h"

#include <fmt/format.h>

#include <cctype>
#include <ctime>

namespace helium {

Result<Timestamp> parse_timestamp(std::string_view text) {
  using namespace std::chrono;
  std::string copy(text);
  if (copy.size() > 10 && copy[10] == 'T') copy[10] = ' ';
  if (copy.ends_with(" UTC")) copy.replace(copy.size() - 4, 4, "Z");
  std::tm parts{};
  const char* unparsed = ::strptime(copy.c_str(), "%Y-%m-%d %H:%M:%S", &parts);
  microseconds fraction{0};
  if (unparsed != nullptr && *unparsed == '.') {
    for (int unit = 100'000; std::isdigit(static_cast<unsigned char>(*++unparsed)); unit /= 10)
      fraction += microseconds((*unparsed - '0') * unit);
  }
  if (unparsed != nullptr) unparsed = ::strptime(unparsed, "%z", &parts);
  const year_month_day date = year(parts.tm_year + 1900) / (parts.tm_mon + 1) / parts.tm_mday;
  if (unparsed != copy.data() + copy.size() || !date.ok()) {
    return fail(ErrorCode::kInvalid, fmt::format("'{}' is not a timestamp: expected a date, a time and a UTC offset, "
                                                 "such as '2026-11-22 06:00:00+00'",
                                                 text));
  }
  return sys_days(date) + hours(parts.tm_hour) + minutes(parts.tm_min) + seconds(parts.tm_sec - parts.tm_gmtoff) +
         fraction;
}

std::string format_timestamp(Timestamp time) {
  const auto whole_seconds = std::chrono::floor<std::chrono::seconds>(time);
  const std::time_t seconds = whole_seconds.time_since_epoch().count();
  std::tm parts{};
  char text[64] = {};
  std::strftime(text, sizeof(text), "%F %T", ::gmtime_r(&seconds, &parts));
  return time == whole_seconds ? fmt::format("{}+00", text)
                               : fmt::format("{}.{:06}+00", text, (time - whole_seconds).count());
}

}  // namespace helium
