// WalFeed is the client with which a pageserver reads one timeline's committed WAL from one safekeeper
// (START_WAL_FEED).
//
// Only committed WAL arrives, in order and without gaps. Chunks may split records, but a keepalive's commit_lsn is
// always a record end. The term history arrives first, and again whenever it changes. A reader that already has WAL
// must refuse the stream unless compare_histories(its history, its last LSN, announced history, commit_lsn) is kAgrees
// (rule 6 in docs/internals/invariants.md). The commit_lsn of a keepalive or WAL message always belongs to the history
// announced last. If the start is after the safekeeper's commit_lsn, the feed waits. Keepalives arrive at least once
// per second.
//
// Errors:
// - kUnavailable: the safekeeper is unreachable.
// - kNotFound: it does not have the timeline.
// - kLsnTooOld: the start is before the timeline's start.
// - kClosed: the safekeeper ended the stream.
// - kTimeout: nothing arrived in time. Call again.
// - kCorrupt: the stream is invalid.
//
// One thread may call next() while another calls feedback(). Any thread may call stop(), which makes next() return
// kClosed.

#pragma once

#include <memory>
#include <variant>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/io/net.h"
#include "common/wire/term_history.h"

namespace helium::walclient {

class WalFeed {
 public:
  // After sending all committed WAL, the safekeeper batches further commits for this long, unless the reader sends
  // Hurry::kYes.
  static constexpr Timeout kBatchDelay{50};

  struct History {
    TermHistory entries;  // The timeline's term history up to the safekeeper's commit_lsn.
  };
  struct Wal {
    Lsn start;
    ByteView bytes;  // Valid until the next call of next().
    Lsn commit_lsn;  // The safekeeper's commit_lsn when it sent this WAL. At least start + bytes.size().
  };
  struct Keepalive {
    Lsn commit_lsn;
  };
  using Event = std::variant<History, Wal, Keepalive>;

  // Connects and starts the feed at `start`, which must be a record end of this timeline or the timeline's start.
  static Result<std::unique_ptr<WalFeed>> connect(const HostPort& safekeeper, const TenantTimelineId& timeline,
                                                  Lsn start, Timeout timeout);
  ~WalFeed();
  WalFeed(const WalFeed&) = delete;
  WalFeed& operator=(const WalFeed&) = delete;

  Result<Event> next(Timeout timeout);

  enum class Hurry { kNo, kYes };  // kYes makes the safekeeper send batched WAL at once.
  // Reports to the safekeeper how much WAL this reader has received, and how much is durable on its own disk.
  Status feedback(Lsn received, Lsn disk_consistent, Hurry hurry = Hurry::kNo);

  // Returns true if next() would block.
  bool would_block() const;

  void stop();

 private:
  struct Impl;
  explicit WalFeed(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace helium::walclient
