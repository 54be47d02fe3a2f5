#include "pageserver/read/write_history.h"

#include <algorithm>

namespace helium::pageserver {

Result<int64_t> first_retained_millis(const LsnAtMillis& lsn_at, int64_t now_ms) {
  int64_t too_old = 0, retained = now_ms;
  while (retained - too_old > 1) {
    const int64_t middle = too_old + (retained - too_old) / 2;
    const Result<Lsn> lsn = lsn_at(middle);
    if (!lsn && lsn.error().code != ErrorCode::kLsnTooOld) return fail(lsn.error());
    (lsn ? retained : too_old) = middle;
  }
  return retained;
}

Result<std::vector<WriteBucket>> write_history(const LsnAtMillis& lsn_at, const HistoryRange& range) {
  const auto border_ms = [&](size_t i) {
    return range.from_ms +
           (range.to_ms - range.from_ms) * static_cast<int64_t>(i) / static_cast<int64_t>(range.buckets);
  };
  std::vector<Lsn> lsns(range.buckets + 1);  // The LSN at each border.
  const auto resolve = [&](size_t i) -> Status {
    HELIUM_ASSIGN(lsns[i], lsn_at(std::max(border_ms(i), range.retained_from_ms)));
    return {};
  };
  HELIUM_TRY(resolve(0));
  HELIUM_TRY(resolve(range.buckets));
  for (std::vector<std::pair<size_t, size_t>> spans{{0, range.buckets}}; !spans.empty();) {
    const auto [low, high] = spans.back();
    spans.pop_back();
    if (high - low < 2) continue;
    if (lsns[low] == lsns[high]) {
      for (size_t i = low + 1; i < high; ++i) lsns[i] = lsns[low];
      continue;
    }
    const size_t middle = (low + high) / 2;
    HELIUM_TRY(resolve(middle));
    spans.insert(spans.end(), {{low, middle}, {middle, high}});
  }
  std::vector<WriteBucket> buckets;
  for (size_t i = 0; i < range.buckets; ++i) {
    // Commits with wrong times can make the LSNs decrease.
    buckets.push_back({border_ms(i),
                       border_ms(i + 1) >= range.retained_from_ms ? std::optional(lsns[i + 1]) : std::nullopt,
                       std::max(lsns[i + 1], lsns[i]) - lsns[i]});
  }
  return buckets;
}

}  // namespace helium::pageserver
