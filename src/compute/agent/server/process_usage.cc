#include "compute/agent/server/process_usage.h"

#include <unistd.h>
#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <fmt/format.h>
#include "common/io/durable_file.h"

namespace helium::agent {

ProcessUsage measure_processes(const std::vector<pid_t>& pids) {
  ProcessUsage usage;
  uint64_t shared_bytes = 0;
  for (const pid_t pid : pids) {
    const std::string stat = read_text_file(fmt::format("/proc/{}/stat", pid)).value_or("");
    const size_t command_end = stat.rfind(')');
    double ticks[4] = {};  // The fields 14 to 17: utime, stime, cutime and cstime.
    if (command_end == stat.npos ||
        std::sscanf(stat.c_str() + command_end, ") %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %lf %lf %lf %lf",
                    &ticks[0], &ticks[1], &ticks[2], &ticks[3]) != 4)
      continue;
    for (const double each : ticks) usage.cpu_seconds += each / static_cast<double>(::sysconf(_SC_CLK_TCK));

    const std::string status = read_text_file(fmt::format("/proc/{}/status", pid)).value_or("");
    const auto bytes_of = [&](std::string_view field) -> uint64_t {
      const size_t found = status.find(field);
      return found == status.npos ? 0 : 1024 * std::strtoull(status.c_str() + found + field.size(), nullptr, 10);
    };
    usage.memory_bytes += bytes_of("\nRssAnon:");
    shared_bytes = std::max(shared_bytes, bytes_of("\nRssShmem:"));
  }
  usage.memory_bytes += shared_bytes;
  return usage;
}

}  // namespace helium::agent
