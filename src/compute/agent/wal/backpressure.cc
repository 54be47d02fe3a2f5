#include "compute/agent/wal/backpressure.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/quantity.h"

namespace helium::agent {
namespace {
constexpr uint64_t kMegabyte = 1 << 20;
}

Status set_lag_limit(ByLag<LagLimit>& limits, std::string_view name, std::string_view text) {
  const auto kind = std::ranges::find_if(kLagKinds, [&](LagKind each) { return name == kLagNames[each]; });
  if (kind == kLagKinds.end())
    return fail(ErrorCode::kInvalid, fmt::format("unknown backpressure lag '{}'", name),
                "Choose received, flushed or uploaded.");
  LagLimit limit;
  if (text != "off") {
    const size_t colon = text.find(':');
    limit = {parse_size(text.substr(0, colon)).value_or(0),
             colon == text.npos ? 0 : parse_size(text.substr(colon + 1)).value_or(0)};
    if (limit.soft_bytes < kMegabyte || limit.hard_bytes <= limit.soft_bytes) {
      return fail(ErrorCode::kInvalid, fmt::format("invalid backpressure limit {}={}", name, text),
                  "Give a soft limit of at least 1MB and a higher hard limit, such as 64MB:512MB, or 'off'.");
    }
  }
  limits[*kind] = limit;
  return {};
}

Backpressure compute_backpressure(const ByLag<LagLimit>& limits, Lsn commit_lsn, const ByLag<Lsn>& positions,
                                  uint32_t compaction_debt) {
  Backpressure pressure{.positions = positions};
  double x = 0;
  for (const LagKind kind : kLagKinds) {
    if (!positions[kind].is_valid() || positions[kind] >= commit_lsn) continue;
    const uint64_t lag = pressure.lag_bytes[kind] = commit_lsn - positions[kind];
    const auto [soft, hard] = limits[kind];
    const double share = lag <= soft ? 0 : static_cast<double>(lag - soft) / static_cast<double>(hard - soft);
    if (share <= x) continue;
    x = share;
    pressure.cause = kind;
  }
  pressure.delay_per_mb = x < 1 ? std::min(Seconds(0.2 * x * x / (1 - x)), kLongestDelayPerMb) : kLongestDelayPerMb;
  constexpr Seconds kDelayPerMbAndFile{0.01};
  const Seconds debt_delay = std::min(compaction_debt * kDelayPerMbAndFile, kLongestDelayPerMb);
  if (debt_delay > pressure.delay_per_mb && !limits[kReceivedLag].is_off()) {
    pressure.delay_per_mb = debt_delay;
    pressure.cause.reset();
  }
  return pressure;
}

void PendingDelay::add(uint64_t bytes) {
  megabytes_ = std::min(megabytes_ + static_cast<double>(bytes) / kMegabyte, kLargestMb);
}

Seconds PendingDelay::elapse(Seconds elapsed, Seconds delay_per_mb) {
  megabytes_ = elapsed >= megabytes_ * delay_per_mb ? 0 : megabytes_ - elapsed / delay_per_mb;
  return megabytes_ * delay_per_mb;
}

}  // namespace helium::agent
