#include "pageserver/layer/compaction/retention.h"

#include <algorithm>
#include <tuple>

namespace helium::layer {

bool RetainedPoint::covers_all_of(const KeyRange& keys) const {
  const KeyRange blocks = keys.intersect(KeyRange::all_of(KeyKind::kRelBlock));
  return blocks.empty() || rel_blocks.contains(blocks);
}

bool operator<(const RetainedPoint& x, const RetainedPoint& y) {
  return std::tie(x.lsn, x.rel_blocks.start, x.rel_blocks.end) < std::tie(y.lsn, y.rel_blocks.start, y.rel_blocks.end);
}

bool Retention::retains(const KeyRange& keys, Lsn lsn) const {
  if (lsn >= cutoff_lsn || keeps_whole_history(keys)) return true;
  for (auto point = std::ranges::lower_bound(points, lsn, {}, &RetainedPoint::lsn);
       point != points.end() && point->lsn == lsn; ++point) {
    if (point->covers_all_of(keys)) return true;
  }
  return false;
}

Lsn Retention::next_retained(const KeyRange& keys, Lsn lsn) const {
  if (lsn >= cutoff_lsn || keeps_whole_history(keys)) return lsn;
  for (auto point = std::ranges::lower_bound(points, lsn, {}, &RetainedPoint::lsn); point != points.end(); ++point) {
    if (point->covers_any_of(keys)) return point->lsn;
  }
  return cutoff_lsn;
}

void add_sample(std::vector<LsnAndTime>& samples, LsnAndTime sample) {
  if (!samples.empty()) {
    if (sample.lsn <= samples.back().lsn) return;
    // A clock that was set back must not make an LSN appear older.
    sample.time = std::max(sample.time, samples.back().time);
  }
  samples.push_back(sample);
  if (samples.size() <= kSamplesMax) return;
  const auto gap_without = [&](size_t i) { return samples[i + 1].time - samples[i - 1].time; };
  size_t closest = 1;
  for (size_t i = 2; i + 1 < samples.size(); ++i) {
    if (gap_without(i) < gap_without(closest)) closest = i;
  }
  samples.erase(samples.begin() + static_cast<ptrdiff_t>(closest));
}

}  // namespace helium::layer
