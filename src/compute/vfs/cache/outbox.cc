#include "compute/vfs/cache/outbox.h"

#include <fcntl.h>
#include <signal.h>

#include <chrono>
#include <thread>

#include "common/base/threads/mutex.h"
#include "common/io/durable_file.h"
#include "compute/vfs/shared/futex.h"
#include "compute/vfs/shared/process_identity.h"

namespace helium::vfs {
namespace {

constexpr std::chrono::seconds kOutboxTimeout{60};
constexpr std::chrono::microseconds kOutboxPollInterval{20'000};

}  // namespace

Status Outbox::wait_for_completion(const std::stop_token& stop) {
  const auto deadline = std::chrono::steady_clock::now() + kOutboxTimeout;
  for (uint32_t done; (done = header_.outbox.done.load()) != header_.outbox.requested.load();) {
    if (stop.stop_requested()) return fail(ErrorCode::kCanceled, "the compute is stopping");
    const uint32_t wal_writer = header_.task_runner_pids[0].load();  // 0 until the WAL writer first sleeps.
    const auto pid = static_cast<pid_t>(wal_writer);
    const bool has_wal_writer_exited = pid > 1 && (has_exited({wal_writer, 0}) || kill(pid, SIGURG) != 0);
    if (has_wal_writer_exited || std::chrono::steady_clock::now() > deadline)
      return fail(ErrorCode::kUnavailable, "PostgreSQL's WAL writer does not respond");
    futex_wait(header_.outbox.done, done, kOutboxPollInterval.count());
  }
  return {};
}

Status Outbox::write(std::span<const Bytes> messages) {
  ByteWriter out;
  for (const Bytes& message : messages) out.blob(message);
  header_.outbox.bytes.store(out.size());
  if (messages.empty()) return {};
  const Fd file(openat(cache_dir_fd_, kOutboxFileName, O_CREAT | O_WRONLY | O_CLOEXEC, 0600));
  if (!file) return fail_errno("open the file of messages for the WAL writer", errno);
  return pwrite_all(file, out.view(), 0);
}

Result<Lsn> Outbox::run(OutboxTask task, std::span<const Bytes> messages, const std::stop_token& stop) {
  const MutexLock lock(mutex_);
  HELIUM_TRY(wait_for_completion(stop));
  HELIUM_TRY(write(messages));
  header_.outbox.task.store(task);
  header_.outbox.requested.fetch_add(1);
  HELIUM_TRY(wait_for_completion(stop));
  const Lsn lsn(header_.outbox.lsn.load());
  if (!lsn.is_valid())
    return fail(ErrorCode::kUnavailable, "PostgreSQL's WAL writer could not execute the agent's task");
  return lsn;
}

// The WAL writer refuses the kCopyPosition task while a relation is being truncated, so it is retried for a second.
Result<Lsn> Outbox::copy_position(const std::stop_token& stop) {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(1);
  while (true) {
    Result<Lsn> lsn = run(OutboxTask::kCopyPosition, {}, stop);
    if (lsn || stop.stop_requested() || std::chrono::steady_clock::now() > deadline) return lsn;
    std::this_thread::sleep_for(kOutboxPollInterval);
  }
}

}  // namespace helium::vfs
