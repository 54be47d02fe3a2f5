#include "compute/vfs/cache/request_server.h"

#include <errno.h>

#include <algorithm>
#include <chrono>

#include "common/base/threads/mutex.h"

namespace helium::vfs {
namespace {

constexpr std::chrono::milliseconds kSleep{500};
constexpr std::chrono::milliseconds kHouse{2000};
constexpr std::chrono::milliseconds kHouseWhenFull{200};

int errno_of(Room room) { return room == Room::kThere ? 0 : room == Room::kSoon ? EAGAIN : ENOSPC; }

}  // namespace

void RequestServer::start(PageSource* source) {
  names_.start(source);
  blocks_.start(source);
  for (int i = 0; i < workers_; ++i) threads_.emplace_back([this] { work(); });
}

void RequestServer::stop() {
  if (threads_.empty()) return;
  stopping_.store(true);
  arena_.header().doorbell.fetch_add(1);
  futex_wake(arena_.header().doorbell, workers_);
  for (std::thread& thread : threads_) thread.join();
  threads_.clear();
  while (!names_.is_idle() || !blocks_.is_idle()) std::this_thread::sleep_for(std::chrono::milliseconds(1));
}

void RequestServer::work() {
  ArenaHeader& header = arena_.header();
  auto kept = std::chrono::steady_clock::now(), released = kept;
  while (!stopping_.load()) {
    turns_.fetch_add(1, std::memory_order_relaxed);
    const uint32_t bell = header.doorbell.load();
    const auto now = std::chrono::steady_clock::now();
    if (now - kept > (header.disk_full.load() != 0 ? kHouseWhenFull : kHouse)) {
      kept = now;
      mail_.reap_dead_processes();
      room_.look();
    }
    if (now - released >= BlockFetcher::kOverdue) {
      released = now;
      blocks_.release_overdue();
    }
    // Alternate between requests, hints and jobs, so that none of them starves.
    const std::optional<MailRequest> request = mail_.take();
    if (request) handle(*request);
    take_hints();
    if (run_job() || request) continue;
    const std::chrono::microseconds sleep = blocks_.is_idle() ? kSleep : BlockFetcher::kOverdue;
    header.workers_asleep.fetch_add(1);
    if (!stopping_.load()) futex_wait(header.doorbell, bell, static_cast<uint32_t>(sleep.count()));
    header.workers_asleep.fetch_sub(1);
  }
}

void RequestServer::take_hints() {
  for (auto& [entry, hints] : mail_.take_hints())
    if (const Arena::Named file = arena_.named(entry); file.ref && is_file(file.key)) blocks_.take_hints(file, std::move(hints));
}

void RequestServer::post(NameResolver::Job job) {
  {
    const MutexLock lock(mutex_);
    jobs_.push_back(std::move(job));
  }
  arena_.ring_doorbell();
}

bool RequestServer::run_job() {
  MutexLock lock(mutex_);
  if (jobs_.empty()) return false;
  const NameResolver::Job job = std::move(jobs_.front());
  jobs_.pop_front();
  lock.unlock();
  job();
  return true;
}

void RequestServer::handle(const MailRequest& request) {
  if (request.kind == MailKind::kRoom)
    return mail_.reply(request.from, errno_of(room_.make_room_to_grow(uint64_t{request.blkno} * kBlockSize)));
  if (request.kind == MailKind::kTemporary)
    return mail_.reply(request.from, errno_of(temporary_.grant(uint64_t{request.blkno} * kBlockSize)));
  if (request.kind == MailKind::kSlot)
    return mail_.reply(request.from, errno_of(room_.make_slot(std::min(Need{request.blkno}, Need::kStaying))));
  if (request.kind == MailKind::kWalToRead || request.kind == MailKind::kWalToArchive) {
    const auto answer = [this, from = request.from](int error) { mail_.reply(from, error); };
    const WalRequestHandler* handler = wal_handler_.load();
    return handler == nullptr ? answer(0) : (*handler)({request.blkno, request.kind == MailKind::kWalToArchive, answer});
  }
  // PostgreSQL runs user code, so values from shared memory are validated before the agent uses them.
  if (request.entry.index >= arena_.header().entries_used.load()) return mail_.reply(request.from, EINVAL);
  const Arena::Named what = arena_.named(request.entry.index);
  // The entry was removed. The process checks again.
  if (what.ref != request.entry) return mail_.reply(request.from, 0);
  switch (request.kind) {
    case MailKind::kResolve:
      if (what.key.kind == EntryKind::kRelation) return names_.make_known(request.from, what);
      break;
    case MailKind::kList:
      if (what.key.kind == EntryKind::kDatabase) return names_.make_known(request.from, what);
      break;
    case MailKind::kFetch:
      if (is_file(what.key)) return blocks_.fetch(request.from, what, BlockRange::unpack(request.blkno));
      break;
    case MailKind::kFetchForBackup:
    case MailKind::kSlot:
    case MailKind::kWalToRead:
    case MailKind::kWalToArchive:
    case MailKind::kTemporary:
    case MailKind::kRoom: break;
  }
  mail_.reply(request.from, EINVAL);
}

void RequestServer::add_metrics(CacheMetrics& metrics) const {
  metrics.worker_turns = turns_.load(std::memory_order_relaxed);
  mail_.add_metrics(metrics);
  names_.add_metrics(metrics);
  blocks_.add_metrics(metrics);
}

}  // namespace helium::vfs
