#include "compute/agent/wal/old_wal.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "compute/agent/postgres/data_directory.h"
#include "common/io/durable_file.h"
#include "common/pg/constants.h"

namespace helium::agent {
namespace {

bool path_exists(const std::filesystem::path& path) { return ::access(path.c_str(), F_OK) == 0; }

int errno_for_reader(const Status& status) {
  if (status) return 0;
  if (status.error().code == ErrorCode::kLsnTooOld) return ENOENT;
  return status.error().code == ErrorCode::kNoSpace ? ENOSPC : EIO;
}

}  // namespace

OldWal::OldWal(Options options)
    : options_(std::move(options)),
      start_segno_(pg::wal_segment_number(options_.start_lsn)),
      first_page_lsn_(options_.start_lsn.bytes() / pg::kWalPageSize * pg::kWalPageSize),
      thread_([this](const std::stop_token& stop) { run(stop); }) {}

void OldWal::stop() { thread_ = {}; }

std::filesystem::path OldWal::segment_path(uint64_t segno) const {
  return options_.pg_wal / pg::wal_segment_name(1, segno);
}

std::filesystem::path OldWal::status_path(uint64_t segno, const char* suffix) const {
  return options_.pg_wal / "archive_status" / (pg::wal_segment_name(1, segno) + suffix);
}

// ---- Files

Status OldWal::fill_start_segment(Lsn from) {
  HELIUM_ASSIGN(const Fd segment, open_file(segment_path(start_segno_), O_WRONLY));
  HELIUM_ASSIGN(const Bytes wal, options_.fetch(from, options_.start_lsn));
  return pwrite_all(segment, wal, pg::wal_segment_offset(from));
}

void OldWal::fill_first_page() {
  const Status filled = fill_start_segment(first_page_lsn_);
  has_first_page_ = filled.has_value();
  if (!filled)
    log::info("could not fetch the first WAL page: WAL from before the start is readable only after 8 kB "
              "of new WAL",
              {{"error", filled.error()}});
}

// Removes the oldest fetched segments. This is safe for readers, which have the file open. The segment that is being
// archived is retained, because archive_command opens it by name later. The .done files also remain, because otherwise
// a checkpoint that has already listed a segment would have it archived again.
void OldWal::drop_segments() {
  for (auto segno = fetched_.begin(); fetched_.size() >= kSegmentsRetained;) {
    if (*segno == archive_segno()) ++segno;
    ::unlink(segment_path(*segno).c_str());
    segno = fetched_.erase(segno);
  }
}

Status OldWal::add_segment(uint64_t segno) {
  // The segment may still be listed from an earlier fetch, if a checkpoint has removed its file since.
  std::erase(fetched_, segno);
  drop_segments();
  HELIUM_ASSIGN(const uint64_t available, free_disk_bytes(options_.pg_wal));
  if (available < options_.min_free_bytes + pg::kWalSegmentSize)
    return fail(ErrorCode::kNoSpace,
                fmt::format("not enough disk space to fetch WAL: only {} MB are free", available >> 20),
                "Free some space on the compute's disk.");
  HELIUM_ASSIGN(const Bytes wal, options_.fetch(pg::wal_segment_start(segno), pg::wal_segment_start(segno + 1)));
  // Without a .done file, a checkpoint would have the segment archived again.
  if (!path_exists(status_path(segno, ".ready")))
    HELIUM_TRY(open_file(status_path(segno, ".done"), O_CREAT | O_WRONLY, 0600));
  const std::filesystem::path partial = options_.pg_wal / "fetched.tmp";
  HELIUM_ASSIGN(const Fd file, open_file(partial, O_CREAT | O_WRONLY, 0600));
  Status added = pwrite_all(file, wal, 0);
  if (added && ::rename(partial.c_str(), segment_path(segno).c_str()) != 0)
    added = fail_errno("rename fetched WAL", errno);
  if (added)
    fetched_.push_back(segno);
  else
    ::unlink(partial.c_str());
  return added;
}

bool OldWal::is_missing(uint64_t segno) const {
  if (segno == start_segno_) return !has_start_segment_ && path_exists(segment_path(segno));
  return segno < start_segno_ && !path_exists(segment_path(segno));
}

Status OldWal::ensure_segment(uint64_t segno) {
  if (const MutexLock lock(mutex_); !is_missing(segno)) return {};
  if (segno < start_segno_) return add_segment(segno);
  if (!has_first_page_ && options_.commit_lsn() <= first_page_lsn_ + pg::kWalPageSize)
    return fail(ErrorCode::kUnavailable, "PostgreSQL is still writing to its first WAL page",
                "Run 'SELECT pg_switch_wal()'.");
  HELIUM_TRY(fill_start_segment(pg::wal_segment_start(segno)));
  const MutexLock lock(mutex_);
  has_start_segment_ = true;
  return {};
}

// ---- Archiving

Status OldWal::resume_archive(uint64_t from, uint64_t upto) {
  for (uint64_t segno = from; segno < upto; ++segno)
    HELIUM_TRY(open_file(status_path(segno, ".ready"), O_CREAT | O_WRONLY, 0600));
  const MutexLock lock(mutex_);
  archive_from_ = from;
  return {};
}

uint64_t OldWal::archive_segno() const {
  const MutexLock lock(mutex_);
  if (!archiving_segno_) return archive_from_;
  return *archiving_segno_ + (path_exists(status_path(*archiving_segno_, ".ready")) ? 0 : 1);
}

// ---- Requests

void OldWal::handle_request(vfs::WalRequest request) {
  // Let the archiver have a segment only when all of its WAL is committed. A segment may end with the start of a record
  // that never reaches the safekeeper quorum, and the next primary would write different WAL there.
  if (request.to_archive && options_.commit_lsn() < pg::wal_segment_start(request.segno + 1))
    return request.respond(EAGAIN);
  const MutexLock lock(mutex_);
  if (request.to_archive) archiving_segno_ = request.segno;
  if (!is_missing(request.segno)) return request.respond(0);
  requests_.push_back(std::move(request));
  request_queued_.notify_one();
}

void OldWal::run(const std::stop_token& stop) {
  MutexLock lock(mutex_);
  while (request_queued_.wait(lock, stop, [&]() REQUIRES(mutex_) { return !requests_.empty(); }) &&
         !stop.stop_requested()) {
    const vfs::WalRequest request = std::move(requests_.front());
    requests_.pop_front();
    lock.unlock();
    const Status fetched = ensure_segment(request.segno);
    // Log the cause here, because the reader only gets a generic PostgreSQL error.
    if (!fetched && std::exchange(last_logged_segno_, request.segno) != request.segno)
      log::info("could not fetch old WAL",
                {{"segment", pg::wal_segment_name(1, request.segno)}, {"error", fetched.error()}});
    request.respond(errno_for_reader(fetched));
    lock.lock();
  }
}

}  // namespace helium::agent
