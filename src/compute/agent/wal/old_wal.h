// OldWal fetches WAL from before a compute's start LSN into pg_wal when a process wants to read it
// (docs/reference/saved-state.md).
//
// Earlier segments are fetched whole and renamed into place, and the most recently fetched few are retained. The
// segment that contains the start LSN is filled in place. The page that contains the start LSN must be complete before
// PostgreSQL reads it into its WAL buffers, because PostgreSQL later writes and sends that page from the buffers.
// Errors: they are logged, and the waiting process receives an errno. That is ENOENT if the WAL has expired, EAGAIN if
// it is not committed yet, ENOSPC or EIO.
// Threads: it fetches on its own thread. Any thread may submit a request or call archive_segno(). Neither waits for a
// fetch.

#pragma once

#include <condition_variable>
#include <deque>
#include <filesystem>
#include <functional>
#include <optional>
#include <thread>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/base/threads/mutex.h"
#include "compute/vfs/shared/wal_request.h"

namespace helium::agent {

class OldWal {
 public:
  static constexpr size_t kSegmentsRetained = 4;

  struct Options {
    std::filesystem::path pg_wal;
    Lsn start_lsn;
    std::function<Result<Bytes>(Lsn from, Lsn upto)> fetch;  // Returns the same errors as fetch_wal().
    std::function<Lsn()> commit_lsn;
    uint64_t min_free_bytes = uint64_t{64} << 20;
  };
  explicit OldWal(Options options);

  // --- Call the next three methods before PostgreSQL starts.
  // Fetches the part of the start LSN's page that precedes the start LSN. A failure is logged.
  void fill_first_page();
  // Fetches the segment on the calling thread, unless it is already in pg_wal.
  Status ensure_segment(uint64_t segno);
  // Marks the segments [from, upto) as ready for archiving. PostgreSQL itself marks `upto` and later segments.
  Status resume_archive(uint64_t from, uint64_t upto);

  // Handles a process's request for a segment. Responds at once if no fetch is needed, and queues the request
  // otherwise.
  void handle_request(vfs::WalRequest request);
  // Returns the first segment that is not archived yet. Call it after resume_archive().
  uint64_t archive_segno() const;
  void stop();  // Waits for the fetch in progress, if any, and stops the thread. Queued requests get no response.

 private:
  void run(const std::stop_token& stop);
  bool is_missing(uint64_t segno) const REQUIRES(mutex_);
  Status fill_start_segment(Lsn from);
  Status add_segment(uint64_t segno);
  void drop_segments();
  std::filesystem::path segment_path(uint64_t segno) const;
  std::filesystem::path status_path(uint64_t segno, const char* suffix) const;

  const Options options_;
  const uint64_t start_segno_;
  const Lsn first_page_lsn_;
  bool has_first_page_ = false;
  std::deque<uint64_t> fetched_;  // Fetched segments, oldest first.
  std::optional<uint64_t> last_logged_segno_;

  mutable Mutex mutex_;
  std::condition_variable_any request_queued_;
  std::deque<vfs::WalRequest> requests_ GUARDED_BY(mutex_);
  bool has_start_segment_ GUARDED_BY(mutex_) = false;
  uint64_t archive_from_ GUARDED_BY(mutex_) = 0;
  std::optional<uint64_t> archiving_segno_
      GUARDED_BY(mutex_);  // The last segment that the archiver requested. It archives in order.
  std::jthread thread_;
};

}  // namespace helium::agent
