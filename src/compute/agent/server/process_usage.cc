#include "compute/agent/server/process_usage.h"

#include <unistd.h>
#include <algorithm>
#include <cstdlib>
#include <fmt/format.h>
#include "common/io/durable_file.h"
#include "common/process/process_stat.h"

namespace helium::agent {

ProcessUsage measure_processes(const std::vector<pid_t>& pids) {
  ProcessUsage usage;
  uint64_t shared_bytes = 0;
  for (const pid_t pid : pids) {
    const std::optional<process::ProcessStat> stat = process::read_stat(pid);
    if (!stat) continue;
    usage.cpu_seconds += static_cast<double>(stat->used_ticks) / static_cast<double>(::sysconf(_SC_CLK_TCK));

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
