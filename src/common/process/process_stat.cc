#include "common/process/process_stat.h"

#include <fmt/format.h>
#include <charconv>
#include <vector>
#include "common/io/durable_file.h"

namespace helium::process {

// Parses /proc/PID/stat: "PID (name) STATE …". The name may contain anything, so fields are counted from the last ')'.
std::optional<ProcessStat> read_stat(pid_t pid, pid_t thread) {
  const Result<std::string> text = read_text_file(thread == 0 ? fmt::format("/proc/{}/stat", pid)
                                                              : fmt::format("/proc/{}/task/{}/stat", pid, thread));
  if (!text) return std::nullopt;
  const size_t name_end = text->rfind(')');
  if (name_end == std::string::npos) return std::nullopt;
  std::vector<std::string_view> fields;  // fields[0] is field 3 in proc(5), the state.
  std::string_view remaining = std::string_view(*text).substr(name_end + 1);
  while (!remaining.empty()) {
    const size_t begin = remaining.find_first_not_of(" \n");
    if (begin == std::string_view::npos) break;
    const size_t end = std::min(remaining.find_first_of(" \n", begin), remaining.size());
    fields.push_back(remaining.substr(begin, end - begin));
    remaining.remove_prefix(end);
  }
  constexpr size_t kParentField = 4 - 3;
  constexpr size_t kTimeFields[] = {14 - 3, 15 - 3, 16 - 3, 17 - 3};
  constexpr size_t kFlagsField = 9 - 3;
  constexpr size_t kThreadsField = 20 - 3;
  constexpr size_t kStartTimeField = 22 - 3;
  if (fields.size() <= kStartTimeField) return std::nullopt;
  ProcessStat stat;
  stat.state = fields[0][0];
  const auto read_number = [&](size_t field, uint64_t& value) {
    std::from_chars(fields[field].data(), fields[field].data() + fields[field].size(), value);
  };
  read_number(kFlagsField, stat.flags);
  read_number(kThreadsField, stat.threads);
  read_number(kStartTimeField, stat.start_ticks);
  read_number(kParentField, stat.parent);
  for (const size_t field : kTimeFields) {
    uint64_t ticks = 0;
    read_number(field, ticks);
    stat.used_ticks += ticks;
  }
  return stat;
}

}  // namespace helium::process
