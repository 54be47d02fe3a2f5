// OldWal: puts what lies before a compute's start into pg_wal when a process wants to read it (docs/kept_state.md).
//
// Earlier segments come whole, by a rename, and the latest few stay. The start's own segment is filled in place. The start's
// own page must be whole before PostgreSQL reads it into its buffers, out of which it writes and sends it.
// Errors: logged, and given to who waits as errno: ENOENT: that WAL is gone; EAGAIN: it is not committed yet; ENOSPC; EIO.
// Threads: it has one, which fetches; ask() and archive_segno() from any, and they never wait for it.

#pragma once

#include <condition_variable>
#include <deque>
#include <filesystem>
#include <functional>
#include <mutex>
#include <optional>
#include <thread>

#include "base/bytes.h"
#include "base/lsn.h"
#include "base/result.h"
#include "vfs/wal_request.h"

namespace helium::compute {

class OldWal {
 public:
  static constexpr size_t kSegmentsKept = 4;

  struct Options {
    std::filesystem::path pg_wal;
    Lsn start_lsn;
    std::function<Result<Bytes>(Lsn from, Lsn upto)> fetch;  // errors as fetch_wal
    std::function<Lsn()> commit_lsn;
    uint64_t keep_free_bytes = uint64_t{64} << 20;
  };
  explicit OldWal(Options options);

  // --- before PostgreSQL runs
  void fill_first_page();
  Status bring(uint64_t segno);
  // The archiver is to begin at `from`; PostgreSQL itself tells it of `upto` and later ones.
  Status resume_archive(uint64_t from, uint64_t upto);

  void ask(vfs::WalRequest request);
  // The first segment that is not archived. After resume_archive().
  uint64_t archive_segno() const;
  void stop();  // when a fetch returns; who waits gets no answer

 private:
  void run(const std::stop_token& stop);
  bool lacks(uint64_t segno) const;  // under mutex_
  Status fill_start_segment(Lsn from);
  Status add_segment(uint64_t segno);
  void drop_segments();
  std::filesystem::path segment_path(uint64_t segno) const;
  std::filesystem::path status_path(uint64_t segno, const char* suffix) const;

  const Options options_;
  const uint64_t start_segno_;
  const Lsn first_page_lsn_;
  bool has_first_page_ = false;
  std::deque<uint64_t> fetched_;  // oldest first
  std::optional<uint64_t> complained_of_;

  mutable std::mutex mutex_;  // guards what follows
  std::condition_variable_any asked_;
  std::deque<vfs::WalRequest> requests_;
  bool has_start_segment_ = false;
  uint64_t archive_from_ = 0;
  std::optional<uint64_t> with_archiver_;  // the last one that it asked for; it takes them in order
  std::jthread thread_;
};

}  // namespace helium::compute
