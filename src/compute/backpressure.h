// Backpressure: how much a compute's WAL is slowed while its pageserver lags (docs/backpressure.md). Pure: no clock, no threads.
//
// Each of three lags has a soft and a hard limit. With x the largest (lag - soft) / (hard - soft), a megabyte of WAL costs
// 200 ms * x^2 / (1 - x), and kLongestDelayPerMb at most. So WAL never stands still, whatever it is that the pageserver waits for.
// Unit: lags are bytes of committed WAL. Ownership: values. Errors: kInvalid says what a limit looks like.

#pragma once

#include <array>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string_view>

#include "base/lsn.h"
#include "base/result.h"

namespace helium::compute {

using Seconds = std::chrono::duration<double>;
inline constexpr Seconds kLongestDelayPerMb{10};

// WAL is in the pageserver's memory, then on its disk, then in the object store.
enum LagKind : size_t { kReceivedLag, kFlushedLag, kUploadedLag };
template <typename T>
using ByLag = std::array<T, 3>;
inline constexpr ByLag<LagKind> kLagKinds{kReceivedLag, kFlushedLag, kUploadedLag};
inline constexpr ByLag<const char*> kLagNames{"received", "flushed", "uploaded"};

struct LagLimit {
  uint64_t soft_bytes = UINT64_MAX, hard_bytes = UINT64_MAX;  // soft < hard, or it is off
  friend bool operator==(const LagLimit&, const LagLimit&) = default;
  bool is_off() const { return *this == LagLimit(); }
};
inline constexpr ByLag<LagLimit> kDefaultLagLimits{{{64ull << 20, 512ull << 20}, {1ull << 30, 8ull << 30}, {8ull << 30, 64ull << 30}}};

// "received" and "64MB:512MB", or "off".
Status set_lag_limit(ByLag<LagLimit>& limits, std::string_view name, std::string_view text);

struct Pressure {
  ByLag<Lsn> positions;  // the pageserver's; one of 0 is not known, and has no lag
  ByLag<uint64_t> lag_bytes{};
  std::optional<LagKind> cause;  // none: WAL is not slowed
  Seconds delay_per_mb{0};
};
Pressure pressure_of(const ByLag<LagLimit>& limits, Lsn commit_lsn, const ByLag<Lsn>& positions);

// WAL is paid for after it has left, at the price of each moment: so a record of any size goes at once, and who waits behind it
// goes on as soon as the pageserver has caught up. Time without WAL earns nothing.
class WalDebt {
 public:
  static constexpr double kLargestMb = 16;

  void add(uint64_t bytes);
  // How long what is left takes at that price.
  Seconds pay(Seconds elapsed, Seconds delay_per_mb);

 private:
  double megabytes_ = 0;
};

}  // namespace helium::compute
