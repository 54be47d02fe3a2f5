// WriteClock: from when on storage can give a block that PostgreSQL has written.
//
// A page's LSN does not tell: some changes leave it as it is, files are copied before the copy is logged, and redo loses
// what only running transactions need. So time is cut into epochs, and a write stamps its block with the present one. The agent
// raises the epoch to k and gets sample k: first the virtual transactions that run, then the end of WAL.
//
//   logged    stamps below k: what these writes brought was made before the sample, so its records lie before the sample's LSN
//   settled   stamp e, at the first sample that has none of sample e + 1's transactions: whoever had a hand in the block has
//             ended, and all that it ever logged lies before that sample's LSN
//
// A sample counts once storage serves its LSN. In recovery, what runs is the record being replayed, the end of WAL is what has
// been replayed, and only what is settled is logged.
// Epochs wrap. Pure; one thread. write_clock_test.cc explores the interleavings.

#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <vector>

#include "base/lsn.h"

namespace helium::vfs {

constexpr bool epoch_before(uint32_t a, uint32_t b) { return static_cast<int32_t>(a - b) < 0; }

struct Horizon {
  uint32_t logged_below = 0;
  uint32_t settled_below = 0;
  Lsn lsn;                  // not_modified_since of what leaves by it
  uint32_t oldest_xid = 0;  // of those that may run

  bool is_logged(uint32_t stamp) const { return epoch_before(stamp, logged_below); }
  bool is_settled(uint32_t stamp) const { return epoch_before(stamp, settled_below); }
};

class WriteClock {
 public:
  // Each epoch's, one after the other. `oldest_xid` 0: in recovery.
  void add_sample(uint32_t epoch, const std::vector<uint64_t>& running, Lsn lsn, uint32_t oldest_xid);
  // The latest horizon that storage serves, if that is a new one.
  std::optional<Horizon> advance(const std::function<bool(Lsn)>& serves);

  size_t unserved() const { return unserved_.size(); }
  uint64_t oldest_running() const { return oldest_running_; }  // at the last sample; 0: none

 private:
  std::map<uint64_t, uint32_t> first_seen_;  // of what runs: by which sample
  uint64_t oldest_running_ = 0;
  std::deque<Horizon> unserved_;
};

}  // namespace helium::vfs
