#include "compute/agent/storage_watch.h"

#include <fmt/format.h>

#include <algorithm>

namespace helium::agent {

std::string describe(const std::vector<StorageWait>& waits) {
  std::string text;
  for (const StorageWait& wait : waits) {
    text += fmt::format("{}{}", text.empty() ? "" : "; ", wait.what);
    if (!wait.details.empty()) text += fmt::format(" ({})", wait.details);
  }
  return text;
}

std::vector<StorageWatch::Event> StorageWatch::observe(Clock::time_point now, const std::vector<StorageWait>& waits) {
  std::vector<Event> events;
  const auto duration = [&](const OngoingWait& ongoing) {
    return std::chrono::duration_cast<std::chrono::milliseconds>(now - ongoing.since);
  };
  std::erase_if(ongoing_, [&](const auto& entry) {
    const OngoingWait& ongoing = entry.second;
    const auto current = std::ranges::find(waits, ongoing.wait.what, &StorageWait::what);
    if (current != waits.end() && current->progress == ongoing.wait.progress) return false;
    if (ongoing.was_reported)
      events.push_back({.has_ended = true, .wait = ongoing.wait, .duration = duration(ongoing)});
    return true;
  });
  for (const StorageWait& wait : waits) {
    OngoingWait& ongoing = ongoing_.try_emplace(wait.what, OngoingWait{wait, now}).first->second;
    ongoing.wait.details = wait.details;
    if (ongoing.was_reported || duration(ongoing) < kReportAfter) continue;
    ongoing.was_reported = true;
    events.push_back({.has_ended = false, .wait = wait, .duration = duration(ongoing)});
  }
  return events;
}

std::chrono::seconds StorageWatch::stalled_for(Clock::time_point now, StorageWait::Delays delays) const {
  Clock::duration longest{};
  for (const auto& [what, ongoing] : ongoing_) {
    if (ongoing.was_reported && ongoing.wait.delays == delays) longest = std::max(longest, now - ongoing.since);
  }
  return std::chrono::duration_cast<std::chrono::seconds>(longest);
}

}  // namespace helium::agent
