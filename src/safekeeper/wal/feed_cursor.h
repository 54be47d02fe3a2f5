// FeedCursor produces the next item for a reader of one timeline: the term history, committed WAL, or nothing yet.
//
// A cursor may start anywhere, even after commit_lsn, and never moves back. It returns only committed WAL (rule 6). It
// passes on disk and object store errors. It is not thread safe and must not outlive the timeline.

#pragma once

#include <functional>
#include <optional>

#include "safekeeper/timeline/timeline.h"
#include "safekeeper/timeline/timeline_reader.h"

namespace helium::safekeeper {

enum class FeedKind { kReplication, kFeed };  // Only kFeed sends term histories.

// Returns the end of the next WAL message that begins at `start`, given that WAL up to the record end `end` may be
// sent. The result is `end` or a page boundary. A standby assumes that a record's part on a page is complete once it
// has the header, so a message may split a record only at a page boundary (see XLogData in PostgreSQL's protocol
// documentation).
Lsn feed_chunk_end(Lsn start, Lsn end);

class FeedCursor {
 public:
  FeedCursor(Timeline& timeline, Lsn start, FeedKind kind)
      : timeline_(timeline), kind_(kind), reader_(timeline), next_(start) {}

  struct Item {
    std::optional<TermHistory> history;  // Set if the history changed. Send it before `wal`.
    Lsn start;
    ByteView wal;    // Committed WAL from `start`, or empty if there is none yet. Valid until the next call.
    Lsn commit_lsn;  // The timeline's commit_lsn at the time of the call.
  };
  Result<Item> next();
  // Releases buffers and open files. Call it when the stream is idle.
  void release_buffers() {
    chunk_ = Bytes();
    reader_.release_buffers();
  }

 private:
  Timeline& timeline_;
  const FeedKind kind_;
  TimelineReader reader_;
  Lsn next_;
  std::optional<TermHistory> history_;  // The history last returned.
  Bytes chunk_;
};

// Implements READ_WAL: passes WAL [start, end), which may be uncommitted, to `consume` as long as `term` is the
// acceptor's term or log term. Returns kFenced, kLsnInFuture, a disk error, or the error of `consume`.
Status read_uncommitted(Timeline& timeline, uint64_t term, Lsn start, Lsn end,
                        const std::function<Status(Lsn start, ByteView wal)>& consume);

}  // namespace helium::safekeeper
