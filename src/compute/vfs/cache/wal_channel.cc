#include "compute/vfs/cache/wal_channel.h"

#include <poll.h>
#include <sys/eventfd.h>

#include <climits>
#include <utility>

#include "common/base/check.h"
#include "compute/vfs/shared/arena.h"

namespace helium::vfs {

WalChannel::WalChannel(ArenaHeader& header) : header_(header), wakeup_fd_(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) {
  CHECK(wakeup_fd_);
}

WalChannel::WriteState WalChannel::write_state() const {
  return {header_.wal_seq.load(), Lsn(header_.wal_written_upto.load()), Lsn(header_.wal_insert_upto.load())};
}

bool WalChannel::sleep(uint64_t after_seq, const std::function<void()>& wait_for_wakeup) {
  header_.wal_seq_waiters.fetch_add(1);
  const bool sleeps = header_.wal_seq.load() <= after_seq;
  if (sleeps) wait_for_wakeup();
  header_.wal_seq_waiters.fetch_sub(1);
  return sleeps;
}

WalChannel::WriteState WalChannel::wait(uint64_t after_seq, std::chrono::milliseconds timeout) {
  eventfd_t wakeups = 1;
  // A wakeup may be left over from an earlier write.
  while (std::exchange(wakeups, 0) != 0 && !interrupted_.exchange(false)) {
    sleep(after_seq, [&] {
      pollfd waiting{wakeup_fd(), POLLIN, 0};
      if (poll(&waiting, 1, static_cast<int>(timeout.count())) > 0) eventfd_read(wakeup_fd(), &wakeups);
    });
  }
  return write_state();
}

void WalChannel::publish_flushed(uint64_t seq) {
  uint64_t current = header_.flushed_seq.load();
  while (current < seq && !header_.flushed_seq.compare_exchange_weak(current, seq)) {
  }
  if (current < seq && header_.flushed_waiters.load() != 0) futex_wake(low_half(header_.flushed_seq), INT_MAX);
}

void WalChannel::publish_incomplete(uint64_t seq) {
  header_.incomplete_seq.store(seq);  // A plain store is enough, because only one thread calls this.
  if (header_.flushed_waiters.load() != 0) futex_wake(low_half(header_.flushed_seq), INT_MAX);
}

uint64_t WalChannel::requested_flush_seq() const { return header_.requested_flush_seq.load(); }

void WalChannel::set_spin_limit(std::chrono::microseconds limit) {
  header_.spin_micros.store(static_cast<uint32_t>(limit.count()));
}

WalChannel::Counts WalChannel::counts() const {
  return {header_.wal_syncs.load(), header_.wal_spins.load(), header_.wal_spin_timeouts.load()};
}

void WalChannel::wake_waiter() {
  interrupted_.store(true);
  eventfd_write(wakeup_fd(), 1);
}

}  // namespace helium::vfs
