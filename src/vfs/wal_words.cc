#include "vfs/wal_words.h"

#include <algorithm>
#include <climits>

#include "vfs/arena.h"

namespace helium::vfs {

WalWords::Signal WalWords::wait(uint64_t after_seq, std::chrono::milliseconds timeout) {
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  for (;;) {
    const uint64_t seq = header_.wal_seq.load();
    const auto left = deadline - std::chrono::steady_clock::now();
    if (seq > after_seq || left <= left.zero() || interrupted_.exchange(false))
      return {seq, Lsn(header_.wal_written_upto.load()), Lsn(header_.wal_insert_upto.load())};
    header_.wal_seq_waiters.fetch_add(1);
    const auto micros = std::chrono::duration_cast<std::chrono::microseconds>(left).count();
    if (header_.wal_seq.load() == seq && !interrupted_.load())
      futex_wait(low_half(header_.wal_seq), static_cast<uint32_t>(seq),
                 static_cast<uint32_t>(std::min<int64_t>(micros + 1, 1'000'000)));
    header_.wal_seq_waiters.fetch_sub(1);
  }
}

void WalWords::publish_flushed(uint64_t seq) {
  uint64_t known = header_.flushed_seq.load();
  while (known < seq && !header_.flushed_seq.compare_exchange_weak(known, seq)) {
  }
  if (known < seq && header_.flushed_waiters.load() != 0) futex_wake(low_half(header_.flushed_seq), INT_MAX);
}

void WalWords::publish_unclear(uint64_t seq) {
  header_.unclear_seq.store(seq);  // one thread publishes
  if (header_.flushed_waiters.load() != 0) futex_wake(low_half(header_.flushed_seq), INT_MAX);
}

uint64_t WalWords::wanted_flush_seq() const { return header_.wanted_seq.load(); }

void WalWords::wake_waiter() {
  interrupted_.store(true);
  futex_wake(low_half(header_.wal_seq), INT_MAX);
}

}  // namespace helium::vfs
