#include "common/process/hang_watch.h"

#include <charconv>
#include <fmt/format.h>
#include <utility>
#include "common/io/entry_names.h"
#include "common/process/process_stat.h"

namespace helium::process {

std::chrono::milliseconds hang_timeout() {
  const char* const text = std::getenv("HELIUM_HANG_TIMEOUT_SECONDS");
  const std::string_view value = text == nullptr ? "" : text;
  uint32_t seconds = 0;
  const auto [end, error] = std::from_chars(value.data(), value.data() + value.size(), seconds);
  return std::chrono::seconds(error == std::errc() && end == value.data() + value.size() ? seconds : 10);
}

ProcessState read_process_state(pid_t pid) {
  ProcessState highest = ProcessState::kSleeping;
  for (const std::string& thread : entry_names(fmt::format("/proc/{}/task", pid))) {
    const size_t index = std::string_view("SRDT").find(read_stat(pid, std::stoi(thread)).value_or(ProcessStat()).state);
    if (index != std::string_view::npos) highest = std::max(highest, static_cast<ProcessState>(index));
  }
  return highest;
}

std::chrono::milliseconds HangWatch::on_no_progress(Clock::time_point now, ProcessState state) {
  const auto gap = std::min<Clock::duration>(now - std::exchange(observed_at_, now).value_or(now), longest_gap_);
  if (state == ProcessState::kWaitsForDisk)
    hung_for_ = {};
  else
    hung_for_ += state == ProcessState::kRunnable ? gap / 6 : gap;
  return std::chrono::duration_cast<std::chrono::milliseconds>(hung_for_);
}

}  // namespace helium::process
