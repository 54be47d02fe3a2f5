// WalWords: the agent's side of the words in the arena by which PostgreSQL announces WAL and waits for the quorum.
// Threads: any. Rules: docs/file_layer.md, "WAL".

#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>

#include "base/lsn.h"
#include "io/fd.h"

namespace helium::vfs {

struct ArenaHeader;

class WalWords {
 public:
  explicit WalWords(ArenaHeader& header);

  // An eventfd, which PostgreSQL inherits. It rings during sleep() when a process syncs WAL, or much was written without a sync.
  int bell() const { return bell_.get(); }

  // `seq` counts writes to files of pg_wal; `written_upto` is the end of the highest byte ever written; `insert_upto`
  // PostgreSQL's insert position just before write `seq`, or a later one.
  struct Signal {
    uint64_t seq = 0;
    Lsn written_upto;
    Lsn insert_upto;
  };
  Signal now() const;
  // Calls `until_bell`, unless the sequence number is above `after_seq`: then false.
  bool sleep(uint64_t after_seq, const std::function<void()>& until_bell);
  // The same for who has no event loop; then the present values.
  Signal wait(uint64_t after_seq, std::chrono::milliseconds timeout);
  // Every fdatasync that started when the sequence number was ≤ seq returns. Never goes back. One store and,
  // if somebody waits, one wake.
  void publish_flushed(uint64_t seq);
  // Write `seq` left a record that is not complete, and may have to be: the fdatasync behind it writes its last page again
  // (another seq) until it is complete. Not for a seq that was published as flushed.
  void publish_unclear(uint64_t seq);
  // Highest seq some process waits for in fdatasync (0: none ever); a hint for batching.
  uint64_t wanted_flush_seq() const;
  // So long a sync spins before it sleeps; at first not at all.
  void allow_spin(std::chrono::microseconds longest);
  struct Counts {
    uint64_t syncs = 0;
    uint64_t spins = 0;          // of those
    uint64_t spins_in_vain = 0;  // of those: the time ran out
  };
  Counts counts() const;
  // Rings the bell, to stop who sleeps.
  void wake_waiter();

 private:
  ArenaHeader& header_;
  const Fd bell_;
  std::atomic<bool> interrupted_ = false;
};

}  // namespace helium::vfs
