// WalSummaries: the files of the WAL summarizer (from PostgreSQL 17 on) from one life to the next, so that an incremental backup
// may span starts. They never change. In WAL each is followed by its time of modification (i64, seconds), by which it expires.
//
// Errors: kIo, kNoSpace; kCorrupt: a file lacks its time. Threads: one at a time.
// Source: PostgreSQL 17, 18 walsummarizer.c (GetOldestUnsummarizedLSN), walsummary.c, blkreftable.c.

#pragma once

#include <filesystem>
#include <set>
#include <string>

#include "compute/auxiliary_files.h"
#include "compute/old_wal.h"

namespace helium::compute {

class WalSummaries {
 public:
  explicit WalSummaries(std::filesystem::path pgdata) : pgdata_(std::move(pgdata)) {}

  // Before PostgreSQL runs: its summarizer will go on behind the files that storage had, or else at the start's checkpoint.
  Status resume(bool is_on, Lsn checkpoint_lsn, OldWal& old_wal);

  void add_changes(FileChanges& changes) const;
  void note_told(const FileChanges& changes);

 private:
  std::vector<std::string> present() const;

  const std::filesystem::path pgdata_;
  std::set<std::string> told_;
};

}  // namespace helium::compute
