#include "compute/vfs/cache/request_server.h"

#include <errno.h>

#include <algorithm>
#include <chrono>

#include "common/base/threads/mutex.h"

namespace helium::vfs {
namespace {

// Requests wake the workers. Without any, one worker is enough for the maintenance, so the others sleep longer.
constexpr std::chrono::milliseconds kIdleSleep{500}, kSpareWorkerSleep{4000};
constexpr std::chrono::milliseconds kMaintenanceInterval{2000};
constexpr std::chrono::milliseconds kMaintenanceIntervalWhenFull{200};

int errno_of(SpaceStatus status) {
  return status == SpaceStatus::kAvailable ? 0 : status == SpaceStatus::kSoon ? EAGAIN : ENOSPC;
}

}  // namespace

void RequestServer::start(PageSource* source) {
  resolver_.start(source);
  fetcher_.start(source);
  for (int i = 0; i < workers_; ++i) threads_.emplace_back([this, i] { run_worker(i == 0); });
}

void RequestServer::stop() {
  if (threads_.empty()) return;
  stopping_.store(true);
  arena_.header().request_seq.fetch_add(1);
  futex_wake(arena_.header().request_seq, workers_);
  for (std::thread& thread : threads_) thread.join();
  threads_.clear();
  while (!resolver_.is_idle() || !fetcher_.is_idle()) std::this_thread::sleep_for(std::chrono::milliseconds(1));
}

void RequestServer::run_worker(bool is_first) {
  ArenaHeader& header = arena_.header();
  auto last_maintenance = std::chrono::steady_clock::now(), last_release = last_maintenance;
  while (!stopping_.load()) {
    iterations_.fetch_add(1, std::memory_order_relaxed);
    const uint32_t last_seq = header.request_seq.load();
    const auto now = std::chrono::steady_clock::now();
    const bool is_disk_full = header.disk_full.load() != 0;
    if (now - last_maintenance > (is_disk_full ? kMaintenanceIntervalWhenFull : kMaintenanceInterval)) {
      last_maintenance = now;
      mailboxes_.reap_dead_processes();
      disk_space_.run_maintenance();
    }
    if (now - last_release >= BlockFetcher::kOverdue) {
      last_release = now;
      fetcher_.release_overdue();
    }
    // Alternate between requests, hints and jobs, so that none of them starves.
    const std::optional<MailRequest> request = mailboxes_.take();
    if (request) handle(*request);
    dispatch_hints();
    if (run_job() || request) continue;
    const auto idle_sleep = is_first || is_disk_full ? kIdleSleep : kSpareWorkerSleep;
    const std::chrono::microseconds sleep = fetcher_.is_idle() ? idle_sleep : BlockFetcher::kOverdue;
    header.workers_asleep.fetch_add(1);
    if (!stopping_.load()) futex_wait(header.request_seq, last_seq, static_cast<uint32_t>(sleep.count()));
    header.workers_asleep.fetch_sub(1);
  }
}

void RequestServer::dispatch_hints() {
  for (auto& [entry, hints] : mailboxes_.take_hints())
    if (const Arena::KeyedEntry file = arena_.keyed_entry(entry); file.ref && is_file(file.key))
      fetcher_.handle_hints(file, std::move(hints));
}

void RequestServer::post(RelationResolver::Job job) {
  {
    const MutexLock lock(mutex_);
    jobs_.push_back(std::move(job));
  }
  arena_.notify_workers();
}

bool RequestServer::run_job() {
  MutexLock lock(mutex_);
  if (jobs_.empty()) return false;
  const RelationResolver::Job job = std::move(jobs_.front());
  jobs_.pop_front();
  lock.unlock();
  job();
  return true;
}

void RequestServer::handle(const MailRequest& request) {
  if (request.kind == MailKind::kDiskSpace)
    return mailboxes_.reply(request.from,
                            errno_of(disk_space_.free_space_for_file(uint64_t{request.blkno} * kBlockSize)));
  if (request.kind == MailKind::kTemporary)
    return mailboxes_.reply(request.from, errno_of(temporary_files_.grant(uint64_t{request.blkno} * kBlockSize)));
  if (request.kind == MailKind::kSlot)
    return mailboxes_.reply(
        request.from,
        errno_of(disk_space_.free_slot_for(std::min(SlotPriority{request.blkno}, SlotPriority::kUnevictable))));
  if (request.kind == MailKind::kWalToRead || request.kind == MailKind::kWalToArchive) {
    const auto respond = [this, from = request.from](int error) { mailboxes_.reply(from, error); };
    const WalRequestHandler* handler = wal_handler_.load();
    return handler == nullptr ? respond(0)
                              : (*handler)({request.blkno, request.kind == MailKind::kWalToArchive, respond});
  }
  // PostgreSQL runs user code, so values from shared memory are validated before the agent uses them.
  if (request.entry.index >= arena_.header().entries_used.load()) return mailboxes_.reply(request.from, EINVAL);
  const Arena::KeyedEntry target = arena_.keyed_entry(request.entry.index);
  // The entry was removed. The process checks again.
  if (target.ref != request.entry) return mailboxes_.reply(request.from, 0);
  switch (request.kind) {
    case MailKind::kResolve:
      if (target.key.kind == EntryKind::kRelation) return resolver_.make_known(request.from, target);
      break;
    case MailKind::kList:
      if (target.key.kind == EntryKind::kDatabase) return resolver_.make_known(request.from, target);
      break;
    case MailKind::kFetch:
      if (is_file(target.key)) return fetcher_.fetch(request.from, target, BlockRange::unpack(request.blkno));
      break;
    case MailKind::kFetchForBackup:
    case MailKind::kSlot:
    case MailKind::kWalToRead:
    case MailKind::kWalToArchive:
    case MailKind::kTemporary:
    case MailKind::kDiskSpace: break;
  }
  mailboxes_.reply(request.from, EINVAL);
}

void RequestServer::add_metrics(CacheMetrics& metrics) const {
  metrics.worker_iterations = iterations_.load(std::memory_order_relaxed);
  mailboxes_.add_metrics(metrics);
  resolver_.add_metrics(metrics);
  fetcher_.add_metrics(metrics);
}

}  // namespace helium::vfs
