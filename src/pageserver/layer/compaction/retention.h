// Retention describes the LSNs at which a timeline can be read: all LSNs from the cutoff on, and single LSNs before it,
// such as branch points. This header also has the samples that map LSNs to times. It contains only plain values and
// pure functions. See docs/internals/engine.md.

#pragma once

#include <cstdint>
#include <vector>

#include "common/base/lsn.h"
#include "pageserver/layer/key.h"

namespace helium::layer {

using UnixSeconds = int64_t;

// Returns true if `keys` covers just the control file key, whose old versions are never garbage collected. Redo needs
// the control file as of the LSN of each record that it replays. Keeping all versions is cheap, because it seldom
// changes.
inline bool keeps_whole_history(const KeyRange& keys) {
  return keys.start.kind() == KeyKind::kControlFile && keys.end <= Key::checkpoint();
}

// A single LSN before the GC cutoff at which the timeline can still be read.
struct RetainedPoint {
  Lsn lsn;
  // The range of relation blocks that stays readable at `lsn`. Keys that are not relation blocks all stay readable at
  // `lsn`.
  KeyRange rel_blocks = KeyRange::all();

  bool covers_any_of(const KeyRange& keys) const {
    return keys.start.kind() < KeyKind::kRelBlock || rel_blocks.overlaps(keys);
  }
  bool covers_all_of(const KeyRange& keys) const;
  friend bool operator==(const RetainedPoint&, const RetainedPoint&) = default;
  friend bool operator<(const RetainedPoint& x, const RetainedPoint& y);
};

struct Retention {
  Lsn cutoff_lsn;                     // 0 if the whole history is retained
  std::vector<RetainedPoint> points;  // ascending, all before the cutoff

  // Returns true if all of the keys can be read at `lsn`.
  bool retains(const KeyRange& keys, Lsn lsn) const;
  // Returns the lowest LSN at or after `lsn` at which any of the keys may be read.
  Lsn next_retained(const KeyRange& keys, Lsn lsn) const;
  friend bool operator==(const Retention&, const Retention&) = default;
};

// As a lease, this means that `lsn` is retained until `time`. As a sample, it means that the WAL up to `lsn` had
// arrived at `time`, by this pageserver's clock.
struct LsnAndTime {
  Lsn lsn;
  UnixSeconds time = 0;
  friend bool operator==(const LsnAndTime&, const LsnAndTime&) = default;
};

inline constexpr size_t kSamplesMax = 512;
// Appends the sample if its LSN is newer than the last one. Above kSamplesMax samples, removes the sample whose two
// neighbours are closest in time.
void add_sample(std::vector<LsnAndTime>& samples, LsnAndTime sample);

}  // namespace helium::layer
