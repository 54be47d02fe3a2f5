// Retention: at which LSNs a timeline can be read: all from the cutoff on, and single points below it.
// And the samples that tell which LSN is how old. Plain values and pure functions. In words: docs/engine.md.

#pragma once

#include <cstdint>
#include <vector>

#include "base/lsn.h"
#include "layer/key.h"

namespace helium::layer {

using UnixSeconds = int64_t;

// Redo asks the control file at the LSNs of single records, and it seldom changes.
inline bool keeps_whole_history(const KeyRange& keys) {
  return keys.start.kind() == KeyKind::kControlFile && keys.end <= Key::checkpoint();
}

struct RetainedPoint {
  Lsn lsn;
  KeyRange rel_blocks = KeyRange::all();  // of the blocks of relations only these; all other keys in any case

  bool is_for_any_of(const KeyRange& keys) const { return keys.start.kind() < KeyKind::kRelBlock || rel_blocks.overlaps(keys); }
  bool is_for_all_of(const KeyRange& keys) const;
  friend bool operator==(const RetainedPoint&, const RetainedPoint&) = default;
  friend bool operator<(const RetainedPoint& x, const RetainedPoint& y);
};

struct Retention {
  Lsn cutoff_lsn;                     // 0: nothing was given up
  std::vector<RetainedPoint> points;  // ascending, below the cutoff

  bool retains(const KeyRange& keys, Lsn lsn) const;
  // The lowest LSN from `lsn` on at which any of the keys may be read.
  Lsn next_retained(const KeyRange& keys, Lsn lsn) const;
  friend bool operator==(const Retention&, const Retention&) = default;
};

// A lease: this LSN is retained up to that time. A sample: WAL up to this LSN was here at that time, by our own clock.
struct LsnAndTime {
  Lsn lsn;
  UnixSeconds time = 0;
  friend bool operator==(const LsnAndTime&, const LsnAndTime&) = default;
};

inline constexpr size_t kSamplesMax = 512;
// Appends it if its LSN is new. Beyond kSamplesMax the one whose neighbours are closest in time goes.
void add_sample(std::vector<LsnAndTime>& samples, LsnAndTime sample);

}  // namespace helium::layer
