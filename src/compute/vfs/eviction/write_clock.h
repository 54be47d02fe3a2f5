// WriteClock determines when storage is able to return a block that PostgreSQL has written, so that the block can be
// evicted.
//
// The page LSN is not enough for that. Some changes leave it unchanged, files are copied before the copy is logged, and
// redo loses data that only running transactions need. So time is divided into epochs, and each write stamps its block
// with the current epoch. The agent increments the epoch to k and then obtains sample k, which records first the
// running virtual transactions and then the end of WAL.
//
// - A block is *logged* at sample k if its stamp is below k. Its changes were made before the sample, so their WAL
//   records lie before the sample's LSN.
// - A block with stamp e is *settled* at the first sample that has none of the transactions of sample e + 1. Every
//   transaction that changed the block has then ended, and all of its WAL lies before that sample's LSN.
//
// A sample takes effect once storage serves its LSN. In recovery, the record being replayed counts as the running
// transaction, the replay position counts as the end of WAL, and only settled blocks count as logged.
//
// Epochs wrap around. The class does no I/O and is not thread-safe. write_clock_test.cc explores the interleavings.

#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <vector>

#include "common/base/lsn.h"

namespace helium::vfs {

constexpr bool epoch_before(uint32_t a, uint32_t b) { return static_cast<int32_t>(a - b) < 0; }

// A horizon is the point up to which storage has caught up with PostgreSQL's writes. It tells from the epoch of a
// block's last write whether storage can return that version of the block.
struct Horizon {
  uint32_t logged_below = 0;
  uint32_t settled_below = 0;
  Lsn lsn;  // The not_modified_since LSN with which to fetch a block that this horizon allowed to be evicted.
  uint32_t oldest_xid = 0;  // The oldest transaction id that may still be running.

  bool is_logged(uint32_t stamp) const { return epoch_before(stamp, logged_below); }
  bool is_settled(uint32_t stamp) const { return epoch_before(stamp, settled_below); }
};

class WriteClock {
 public:
  // Adds the sample of an epoch. Call it for every epoch in order. `running` lists the virtual transaction ids, and
  // `lsn` is the end of WAL. An `oldest_xid` of 0 means that the server is in recovery.
  void add_sample(uint32_t epoch, const std::vector<uint64_t>& running, Lsn lsn, uint32_t oldest_xid);
  // Returns the horizon of the latest sample for whose LSN `can_serve` returns true. Returns nothing if storage has not
  // reached the LSN of any new sample since the previous call.
  std::optional<Horizon> advance(const std::function<bool(Lsn)>& can_serve);

  size_t pending_samples() const { return pending_.size(); }
  // The oldest virtual transaction of the last sample, or 0.
  uint64_t oldest_running() const { return oldest_running_; }

 private:
  std::map<uint64_t, uint32_t> first_seen_;  // The epoch in which each running transaction was first sampled.
  uint64_t oldest_running_ = 0;
  std::deque<Horizon> pending_;
};

}  // namespace helium::vfs
