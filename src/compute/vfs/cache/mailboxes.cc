#include "compute/vfs/cache/mailboxes.h"

#include <errno.h>
#include <fmt/format.h>
#include <signal.h>

#include <algorithm>

#include "common/base/threads/mutex.h"
#include "compute/vfs/shared/file_names.h"

namespace helium::vfs {
namespace {

constexpr std::chrono::milliseconds kRetryWindow{250};

}  // namespace

std::optional<MailRequest> Mailboxes::take() {
  ArenaHeader& header = arena_.header();
  const uint32_t words = (header.slots_used.load() + 63) / 64;
  for (uint32_t word = 0; word < words; ++word) {
    uint64_t bits = header.mail_bits[word].load();
    while (bits != 0) {
      const auto index = static_cast<uint32_t>(__builtin_ctzll(bits));
      const uint64_t bit = uint64_t{1} << index;
      bits &= ~bit;
      if ((header.mail_bits[word].fetch_and(~bit) & bit) == 0) continue;  // Another worker took it.
      const uint32_t slot_index = word * 64 + index;
      ProcessSlot& slot = arena_.slot(slot_index);
      uint32_t raw = slot.mail.load();
      const MailWord posted{raw};
      // The process has withdrawn its request. Its next request will set its bit in mail_bits again.
      if (posted.state() != MailState::kPosted) continue;
      const auto kind = static_cast<MailKind>(slot.kind.load());
      const bool is_backup = kind == MailKind::kFetchForBackup;
      const MailRequest request{{slot_index, posted.ticket(), is_backup},
                                is_backup ? MailKind::kFetch : kind,
                                {slot.entry.load(), slot.incarnation.load()},
                                slot.blkno.load()};
      // Take the request only if slot.mail (its number and state) is unchanged. Otherwise the process may have
      // overwritten the fields that were read above with those of a new request.
      if (!slot.mail.compare_exchange_strong(raw, MailWord::make(posted.ticket(), MailState::kTaken).raw)) continue;
      if (bits != 0 && header.workers_asleep.load() != 0) futex_wake(header.request_seq, 1);
      record_wait(request);
      return request;
    }
  }
  return std::nullopt;
}

void Mailboxes::record_wait(const MailRequest& request) {
  const MutexLock lock(mutex_);
  const Clock::time_point now = Clock::now();
  ++requests_;
  if (waits_.size() <= request.from.slot) waits_.resize(request.from.slot + 1);
  Wait& wait = waits_[request.from.slot];
  const bool is_retry =
      now < wait.retry_deadline && request.kind == wait.request.kind && request.blkno == wait.request.blkno;
  wait = {request, arena_.slot(request.from.slot).pid.load(), is_retry ? wait.since : now, {}};
}

std::map<uint32_t, std::vector<BlockRange>> Mailboxes::take_hints() {
  ArenaHeader& header = arena_.header();
  std::map<uint32_t, std::vector<BlockRange>> by_entry;
  for (auto& hint_slot : header.hints) {
    if (hint_slot.load(std::memory_order_relaxed) == 0) continue;
    const uint64_t hint = hint_slot.exchange(0);
    const auto entry = static_cast<uint32_t>(hint >> 32);
    if (entry != 0 && entry < header.entries_used.load())
      by_entry[entry].push_back(BlockRange::unpack(static_cast<uint32_t>(hint)));
  }
  return by_entry;
}

void Mailboxes::reply(const Waiter& waiter, int error) {
  ProcessSlot& slot = arena_.slot(waiter.slot);
  uint32_t taken = MailWord::make(waiter.ticket, MailState::kTaken).raw;
  const uint32_t done = MailWord::make(waiter.ticket, MailState::kDone, static_cast<uint8_t>(error)).raw;
  {
    const MutexLock lock(mutex_);
    if (!slot.mail.compare_exchange_strong(taken, done)) return;
    Wait& wait = waits_[waiter.slot];
    if (error == EAGAIN)
      wait.retry_deadline = Clock::now() + kRetryWindow;
    else if (wait.request.kind == MailKind::kFetch)
      fetches_.add(static_cast<uint64_t>((Clock::now() - wait.since) / std::chrono::microseconds(1)));
  }
  futex_wake(slot.mail, 1);
}

int Mailboxes::errno_of(const Error& error) { return error.code == ErrorCode::kNoSpace ? ENOSPC : EIO; }

// kill(pid, 0) is a cheap test of whether a process exists, but it also succeeds for a zombie or a reused pid, whose
// process slot then stays taken. That is harmless, because a new process that finds no free slot checks all owners
// itself with the exact test has_exited().
void Mailboxes::reap_dead_processes() {
  const uint32_t used = arena_.header().slots_used.load();
  for (uint32_t i = 0; i < used; ++i) {
    const uint32_t pid = arena_.slot(i).pid.load();
    if (pid != 0 && kill(static_cast<pid_t>(pid), 0) != 0 && errno == ESRCH) arena_.slot(i).release(pid);
  }
}

ProcessWait Mailboxes::describe(const Wait& wait, Clock::time_point now) const {
  const MailRequest& request = wait.request;
  const auto make_wait = [&](WaitKind kind, std::string description) {
    return ProcessWait{wait.pid, kind, std::move(description), wait.since,
                       std::chrono::duration<double>(now - wait.since).count()};
  };
  const EntryKey key = request.entry.index < arena_.header().entries_used.load()
                           ? arena_.keyed_entry(request.entry.index).key
                           : EntryKey();
  switch (request.kind) {
    case MailKind::kResolve:
      return make_wait(WaitKind::kPage, fmt::format("the size of relation {}/{}", key.dbnode, key.relnode));
    case MailKind::kList: return make_wait(WaitKind::kPage, fmt::format("the relations of database {}", key.dbnode));
    case MailKind::kFetch:
      return make_wait(WaitKind::kPage, fmt::format("block {} of {}", BlockRange::unpack(request.blkno).first,
                                                    is_file(key) ? cache_path_of(key) : "a removed file"));
    case MailKind::kTemporary:
    case MailKind::kDiskSpace: return make_wait(WaitKind::kDiskSpace, "free disk space");
    case MailKind::kSlot: return make_wait(WaitKind::kDiskSpace, "free space in the cache");
    default: return make_wait(WaitKind::kWal, "a WAL segment");
  }
}

void Mailboxes::add_metrics(CacheMetrics& metrics) const {
  for (uint32_t i = 0; i < std::min(arena_.header().slots_used.load(), kProcessSlots); ++i) {
    metrics.hits += arena_.slot(i).hits.load(std::memory_order_relaxed);
    metrics.misses += arena_.slot(i).misses.load(std::memory_order_relaxed);
  }
  const MutexLock lock(mutex_);
  const Clock::time_point now = Clock::now();
  metrics.requests = requests_;
  metrics.fetches = fetches_;
  for (const Wait& wait : waits_) {
    const ProcessSlot& slot = arena_.slot(wait.request.from.slot);
    const bool is_pending = slot.mail.load() == MailWord::make(wait.request.from.ticket, MailState::kTaken).raw;
    if (wait.pid != 0 && slot.pid.load() == wait.pid && (is_pending || now < wait.retry_deadline))
      metrics.waits.push_back(describe(wait, now));
  }
  std::ranges::sort(metrics.waits, {}, &ProcessWait::since);
}

}  // namespace helium::vfs
