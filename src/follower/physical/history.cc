#include "follower/physical/history.h"

#include <algorithm>
#include <cstdio>
#include <sstream>

namespace helium::follower {

Result<wire::SourceHistory> parse_history(const std::string& text, uint32_t current) {
  constexpr size_t kTimelinesMax = 5000;
  wire::SourceHistory history;
  Lsn begin;
  std::istringstream lines(text);
  for (std::string line; std::getline(lines, line);) {
    if (line.empty() || line.starts_with('#')) continue;
    unsigned id = 0, high = 0, low = 0;
    if (std::sscanf(line.c_str(), "%u %X/%X", &id, &high, &low) != 3 || id >= current ||
        history.size() == kTimelinesMax || (!history.empty() && id <= history.back().id))
      return fail(ErrorCode::kInvalid, "the source's timeline history is malformed");
    history.push_back({id, begin});
    begin = Lsn(uint64_t{high} << 32 | low);
  }
  history.push_back({current, begin});
  return history;
}

uint32_t timeline_at(const wire::SourceHistory& history, Lsn lsn) {
  uint32_t id = history.front().id;
  for (const wire::SourceTimeline& each : history)
    if (each.begin <= lsn) id = each.id;
  return id;
}

HistoryVerdict compare_histories(const wire::SourceHistory& followed, Lsn end, const wire::SourceHistory& server) {
  if (followed.empty()) return {HistoryVerdict::kContinues};
  if (server.back().id < followed.back().id) return {HistoryVerdict::kOutdated};
  const auto [ours, theirs] = std::ranges::mismatch(followed, server);
  Lsn fork = end;
  for (auto each = ours; each != followed.end(); ++each) fork = std::min(fork, each->begin);
  for (auto each = theirs; each != server.end(); ++each) fork = std::min(fork, each->begin);
  return fork < end ? HistoryVerdict{HistoryVerdict::kForked, fork} : HistoryVerdict{HistoryVerdict::kContinues};
}

}  // namespace helium::follower
