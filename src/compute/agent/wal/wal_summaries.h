// WalSummaries carries the files of the WAL summarizer (PostgreSQL 17 and later) from one run to the next, so that an
// incremental backup can span restarts. The files are immutable. In WAL, each file's content is followed by its
// modification time (i64, seconds), which PostgreSQL uses to expire it.
//
// Errors: kIo, kNoSpace, and kCorrupt if a file lacks its modification time. Threads: one at a time.
// Source: PostgreSQL 17, 18 walsummarizer.c (GetOldestUnsummarizedLSN), walsummary.c, blkreftable.c.

#pragma once

#include <filesystem>
#include <set>
#include <string>

#include "compute/agent/saved_state/auxiliary_files.h"
#include "compute/agent/wal/old_wal.h"

namespace helium::agent {

class WalSummaries {
 public:
  explicit WalSummaries(std::filesystem::path pgdata) : pgdata_(std::move(pgdata)) {}

  // Prepares the summarizer to continue after the files restored from storage, or else at the start checkpoint. Call it
  // before PostgreSQL starts.
  Status resume(bool is_on, Lsn checkpoint_lsn, OldWal& old_wal);

  // Adds to `changes` the summary files that were created or removed since they were last saved.
  void add_changes(FileChanges& changes) const;
  // Records that these changes are in WAL.
  void mark_saved(const FileChanges& changes);

 private:
  std::vector<std::string> list_files() const;

  const std::filesystem::path pgdata_;
  std::set<std::string> saved_;
};

}  // namespace helium::agent
