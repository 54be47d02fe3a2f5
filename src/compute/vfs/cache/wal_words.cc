#include "compute/vfs/cache/wal_words.h"

#include <poll.h>
#include <sys/eventfd.h>

#include <climits>
#include <utility>

#include "common/base/check.h"
#include "compute/vfs/shared/arena.h"

namespace helium::vfs {

WalWords::WalWords(ArenaHeader& header) : header_(header), bell_(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) { CHECK(bell_); }

WalWords::Signal WalWords::now() const {
  return {header_.wal_seq.load(), Lsn(header_.wal_written_upto.load()), Lsn(header_.wal_insert_upto.load())};
}

bool WalWords::sleep(uint64_t after_seq, const std::function<void()>& until_bell) {
  header_.wal_seq_waiters.fetch_add(1);
  const bool sleeps = header_.wal_seq.load() <= after_seq;
  if (sleeps) until_bell();
  header_.wal_seq_waiters.fetch_sub(1);
  return sleeps;
}

WalWords::Signal WalWords::wait(uint64_t after_seq, std::chrono::milliseconds timeout) {
  eventfd_t rings = 1;
  // A wakeup may be left over from an earlier write.
  while (std::exchange(rings, 0) != 0 && !interrupted_.exchange(false)) {
    sleep(after_seq, [&] {
      pollfd waiting{bell(), POLLIN, 0};
      if (poll(&waiting, 1, static_cast<int>(timeout.count())) > 0) eventfd_read(bell(), &rings);
    });
  }
  return now();
}

void WalWords::publish_flushed(uint64_t seq) {
  uint64_t known = header_.flushed_seq.load();
  while (known < seq && !header_.flushed_seq.compare_exchange_weak(known, seq)) {
  }
  if (known < seq && header_.flushed_waiters.load() != 0) futex_wake(low_half(header_.flushed_seq), INT_MAX);
}

void WalWords::publish_unclear(uint64_t seq) {
  header_.unclear_seq.store(seq);  // Only one thread publishes.
  if (header_.flushed_waiters.load() != 0) futex_wake(low_half(header_.flushed_seq), INT_MAX);
}

uint64_t WalWords::wanted_flush_seq() const { return header_.wanted_seq.load(); }

void WalWords::allow_spin(std::chrono::microseconds longest) { header_.spin_micros.store(static_cast<uint32_t>(longest.count())); }

WalWords::Counts WalWords::counts() const {
  return {header_.wal_syncs.load(), header_.wal_spins.load(), header_.wal_spins_in_vain.load()};
}

void WalWords::wake_waiter() {
  interrupted_.store(true);
  eventfd_write(bell(), 1);
}

}  // namespace helium::vfs
