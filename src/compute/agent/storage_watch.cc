#include "compute/agent/storage_watch.h"

#include <fmt/format.h>

#include <algorithm>

namespace helium::compute {

std::string describe(const std::vector<StorageWait>& waits) {
  std::string text;
  for (const StorageWait& wait : waits) {
    text += fmt::format("{}{}", text.empty() ? "" : "; ", wait.what);
    if (!wait.whom.empty()) text += fmt::format(" ({})", wait.whom);
  }
  return text;
}

std::vector<StorageWatch::News> StorageWatch::observe(Clock::time_point now, const std::vector<StorageWait>& waits) {
  std::vector<News> news;
  const auto lasted = [&](const Open& open) { return std::chrono::duration_cast<std::chrono::milliseconds>(now - open.since); };
  std::erase_if(open_, [&](const auto& entry) {
    const Open& open = entry.second;
    const auto present = std::ranges::find(waits, open.wait.what, &StorageWait::what);
    if (present != waits.end() && present->progress == open.wait.progress) return false;
    if (open.was_told) news.push_back({.is_over = true, .wait = open.wait, .lasted = lasted(open)});
    return true;
  });
  for (const StorageWait& wait : waits) {
    Open& open = open_.try_emplace(wait.what, Open{wait, now}).first->second;
    open.wait.whom = wait.whom;
    if (open.was_told || lasted(open) < kPatience) continue;
    open.was_told = true;
    news.push_back({.is_over = false, .wait = wait, .lasted = lasted(open)});
  }
  return news;
}

}  // namespace helium::compute
