// WalProposer is a compute's client of the WAL service. It wins a term and then commits WAL on a majority of
// safekeepers.
//
// All LSNs are record ends. It owns its connections, an event loop, and one thread per safekeeper that connects and
// requests votes. The destructor stops them. Lost connections are retried indefinitely. A safekeeper that needs WAL
// older than the buffer gets it from another safekeeper, the donor (READ_WAL), and never delays the others. The
// membership may change at any time without a new term. The proposer then connects to new members and drops removed
// ones (docs/protocols/membership.md).
//
// Errors of elect():
// - kFenced: another compute won a later term, either in every attempt or while this one was down.
// - kTimeout: no majority responded in time.
// - kInvalid: the safekeepers have another system id or version for the timeline.
// - kNotFound: a majority does not have the timeline.
//
// Call elect() once, and then append() from one thread. Any thread may call commit_lsn(), safekeepers() and stop().
// docs/protocols/wal_commit.md describes the protocol. common/walclient/proposer.h makes the decisions.

#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/io/net.h"
#include "common/walclient/proposer.h"
#include "common/wire/term_history.h"

namespace helium::walclient {

using helium::TermHistory;
using helium::TermSwitch;

struct Safekeeper {
  uint64_t id = 0;
  HostPort address;  // The address at which the safekeeper accepts PostgreSQL protocol connections.
};

class WalProposer {
  struct Impl;

 public:
  struct Options {
    TenantTimelineId timeline;
    int pg_version = 15;
    uint64_t system_id = 0;  // If 0, it is learned from the safekeepers, which must agree.
    // The safekeepers to connect to first. The proposer learns the actual membership from them.
    std::vector<Safekeeper> safekeepers;
    EarlierTerms earlier;  // The result of terms() of this compute's previous proposer, if any.
    std::string token;     // The token to present to the safekeepers. If empty, this process's own token is used.
    size_t buffer_bytes = 64 * 1024 * 1024;
    // Called when another compute holds a later term, so that this one must shut down. It is called at most once,
    // immediately, from a separate thread. Before elect() has won, it is called only if `earlier` shows that this
    // compute was elected before. It may call stop(), but must not destroy the proposer.
    std::function<void(uint64_t newer_term)> on_fenced;
    // Called in order whenever commit_lsn advances, by the thread that runs the event loop. It must be quick and must
    // not call back into the proposer.
    std::function<void(Lsn)> on_commit;
  };

  struct Elected {
    uint64_t term = 0;
    Lsn start_lsn;   // The end of the committed WAL, where the new term starts.
    HostPort donor;  // A safekeeper that has committed WAL up to start_lsn.
    uint64_t system_id = 0;
    Lsn timeline_start;  // The timeline's first LSN at the safekeepers.
  };

  explicit WalProposer(Options options);
  ~WalProposer();
  WalProposer(const WalProposer&) = delete;
  WalProposer& operator=(const WalProposer&) = delete;

  // Wins a term, makes a majority of safekeepers adopt the term's start LSN, and notifies them that this LSN is
  // committed.
  Result<Elected> elect(Timeout timeout);
  // Returns the terms to pass to the same compute's next proposer, including those requested but not won. Thread safe.
  EarlierTerms terms() const;

  // Copies whole records into a bounded buffer and returns. `start` must be the end of the previous append, or
  // Elected::start_lsn for the first. Blocks while the buffer is full of uncommitted WAL. Does nothing after stop() or
  // fencing.
  void append(Lsn start, ByteView whole_records);

  // While a Loop exists, the thread that created it runs the event loop, so that a commit needs no handoff to another
  // thread. Messages are then sent and received only in run_once(), or while that thread waits in append() or
  // wait_commit(). Create it after elect(), and only one at a time.
  class Loop {
   public:
    // `wakeup_fd` is an eventfd that wakes run_once() when it is written, or -1. The caller must not read it.
    Loop(WalProposer& proposer, int wakeup_fd);
    ~Loop();
    Loop(const Loop&) = delete;
    Loop& operator=(const Loop&) = delete;
    // Runs one iteration, which sends what is due and handles responses. It waits at most `max_wait`, and returns at
    // the first response or write to `wakeup_fd`, or earlier.
    void run_once(Timeout max_wait);

   private:
    Impl& impl_;
    const int wakeup_fd_;
  };

  // Returns true if WAL is waiting to be committed, and the safekeepers needed for a quorum refuse it because they have
  // promised a later term. If this persists, no compute won that term, and this compute must restart and win a higher
  // one to commit again.
  bool is_abandoned() const;

  // Returns the end of the WAL that a majority holds durably in this term. It never decreases.
  Lsn commit_lsn() const;
  // Returns a number that grows while the event loop runs, even if no safekeeper responds. Any thread may call it.
  uint64_t loop_iterations() const;
  // Waits until commit_lsn() >= lsn. Fails with kTimeout, kFenced or kCanceled.
  Status wait_commit(Lsn lsn, Timeout timeout);
  // Waits until a quorum has responded, to requests sent after this call began, that it has promised no later term. No
  // other compute had then committed anything when the call began. Call it after elect(), one call at a time, and not
  // on the thread of a Loop. Fails with kFenced if a later term prevents the quorum, and with kTimeout or kCanceled.
  Status confirm_term(Timeout timeout);

  struct SafekeeperState {
    uint64_t id = 0;
    HostPort address;
    bool connected = false;
    Lsn flush_lsn;
    std::string error;  // Why the safekeeper takes no part in the election or in commits. Empty if it does take part.
  };
  // Returns the safekeepers in use: at first those in the options, later the members. Also works after stop().
  std::vector<SafekeeperState> safekeepers() const;
  TermHistory term_history() const;  // Returns the history of the elected term.

  // Stops all threads. WAL that was appended but not yet committed may or may not become committed.
  void stop();

 private:
  friend struct WalProposerTestAccess;  // For tests.
  std::unique_ptr<Impl> impl_;
};

}  // namespace helium::walclient
