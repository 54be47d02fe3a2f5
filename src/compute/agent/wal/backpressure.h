// Computes how much a compute's WAL is slowed while its pageserver lags (docs/operations/backpressure.md). This code
// uses no clock and no threads.
//
// Each of three lags has a soft and a hard limit. Let x be the largest (lag - soft) / (hard - soft). One megabyte of
// WAL is then delayed by 200 ms * x^2 / (1 - x), and by at most kLongestDelayPerMb. WAL therefore never stops
// completely, whatever the pageserver is waiting for.
// Units: lags are bytes of committed WAL. Errors: kInvalid for a malformed limit, with the expected format in the
// message.

#pragma once

#include <array>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string_view>

#include "common/base/lsn.h"
#include "common/base/result.h"

namespace helium::agent {

using Seconds = std::chrono::duration<double>;
inline constexpr Seconds kLongestDelayPerMb{10};

// WAL reaches the pageserver's memory first, then its disk, then the object store.
enum LagKind : size_t { kReceivedLag, kFlushedLag, kUploadedLag };
template <typename T>
using ByLag = std::array<T, 3>;
inline constexpr ByLag<LagKind> kLagKinds{kReceivedLag, kFlushedLag, kUploadedLag};
inline constexpr ByLag<const char*> kLagNames{"received", "flushed", "uploaded"};

struct LagLimit {
  uint64_t soft_bytes = UINT64_MAX, hard_bytes = UINT64_MAX;  // soft < hard, unless the limit is off.
  friend bool operator==(const LagLimit&, const LagLimit&) = default;
  bool is_off() const { return *this == LagLimit(); }
};
inline constexpr ByLag<LagLimit> kDefaultLagLimits{
    {{64ull << 20, 512ull << 20}, {1ull << 30, 8ull << 30}, {8ull << 30, 64ull << 30}}};

// Parses and sets one limit. `name` is a lag's name such as "received", and `text` is "off" or like "64MB:512MB".
Status set_lag_limit(ByLag<LagLimit>& limits, std::string_view name, std::string_view text);

struct Backpressure {
  // The LSNs that the pageserver has received, flushed and uploaded. 0 means unknown and counts as no lag.
  ByLag<Lsn> positions;
  ByLag<uint64_t> lag_bytes{};
  std::optional<LagKind> cause;  // The lag that determines the delay, if a lag does.
  Seconds delay_per_mb{0};

  // Returns the name of that lag, or "compaction", or null if WAL is not slowed.
  const char* slowed_by() const {
    return cause ? kLagNames[*cause] : delay_per_mb > Seconds(0) ? "compaction" : nullptr;
  }
};
// Computes the lags and the resulting delay from the commit LSN and the pageserver's positions and compaction debt
// (wire::ProgressReply). The debt counts unless the limit of the received lag is off, because that lag is what it leads
// to.
Backpressure compute_backpressure(const ByLag<LagLimit>& limits, Lsn commit_lsn, const ByLag<Lsn>& positions,
                                  uint32_t compaction_debt = 0);

// Tracks how much WAL has been sent without its backpressure delay having elapsed yet. WAL is sent first and later
// writers are delayed for it, so a record of any size is sent at once. The delay per megabyte is the current one, not
// the one at the time of sending, so writers continue as soon as the pageserver has caught up. Time without pending WAL
// does not shorten later delays.
class PendingDelay {
 public:
  static constexpr double kLargestMb = 16;

  void add(uint64_t bytes);
  // Reduces the pending WAL by the amount whose delay `elapsed` covers, at `delay_per_mb`. Returns how long writers
  // must still wait for the rest.
  Seconds elapse(Seconds elapsed, Seconds delay_per_mb);

 private:
  double megabytes_ = 0;
};

}  // namespace helium::agent
