#include "compute/agent/postgres/fast_stop.h"

#include <fmt/format.h>
#include <signal.h>

#include <cstdlib>
#include <utility>

#include "common/base/log.h"
#include "compute/agent/postgres/data_directory.h"
#include "compute/agent/postgres/postgres_process.h"
#include "common/io/durable_file.h"
#include "compute/vfs/preload/postgres/shutdown.h"
#include "common/base/failpoint.h"

namespace helium::agent {
namespace {

constexpr std::chrono::seconds kClientGracePeriod{3};
constexpr std::chrono::milliseconds kStopCheckInterval{250};
// The shorter stall timeout that applies once the shutdown checkpoint is written. PostgreSQL can then be waiting only
// for the archiver, which is safe to interrupt because the next start resumes archiving.
constexpr std::chrono::seconds kStallTimeoutAfterCheckpoint{5};

std::chrono::seconds stall_timeout() {
  return std::chrono::seconds(failpoint_number(Failpoint::kStopStallSeconds).value_or(30));
}

uint64_t bytes_written_by(pid_t pid) {
  constexpr std::string_view kField = "wchar: ";
  const std::string counters = read_text_file(fmt::format("/proc/{}/io", pid)).value_or("");
  const size_t field = counters.find(kField);
  return field == std::string::npos ? 0 : std::strtoull(counters.c_str() + field + kField.size(), nullptr, 10);
}

}  // namespace

bool has_shutdown_checkpoint(int pg_version) {
  const Result<Bytes> file = read_file(std::filesystem::path(kPgdata) / "global" / "pg_control");
  if (!file) return false;
  const Result<pg::ControlFile> control = pg::ControlFile::parse(*file, pg_version);
  return control && control->is_shut_down();
}

FastStop::FastStop(pid_t postmaster, int pg_version, Clock::time_point now)
    : postmaster_(postmaster), pg_version_(pg_version), next_check_at_(now + kClientGracePeriod), progress_at_(now) {}

bool FastStop::is_stalled(Clock::time_point now, uint64_t storage_progress) {
  if (now < next_check_at_) return false;
  next_check_at_ = now + kStopCheckInterval;
  bool has_progressed = std::exchange(storage_progress_, storage_progress) != storage_progress;
  if (!std::exchange(has_disconnected_, true)) {
    log::info("PostgreSQL is still stopping, disconnecting the remaining clients");
    has_progressed = true;
  }

  // Progress means that a child process has written more bytes since the previous check. New processes are ignored, so
  // that short-lived backends that only refuse a connection are not taken for progress.
  const std::map<pid_t, uint64_t> before = std::exchange(written_bytes_, {});
  for (const pid_t child : children_of(postmaster_)) {
    const uint64_t written = written_bytes_[child] = bytes_written_by(child);
    const auto earlier = before.find(child);
    if (earlier != before.end() && written > earlier->second) has_progressed = true;
    ::sigqueue(child, vfs::kDisconnectSignal, sigval{.sival_int = vfs::kDisconnectValue});
  }
  if (has_progressed) progress_at_ = now;
  const Clock::duration stalled = now - progress_at_;
  return stalled >= stall_timeout() ||
         (stalled >= kStallTimeoutAfterCheckpoint && has_shutdown_checkpoint(pg_version_));
}

}  // namespace helium::agent
