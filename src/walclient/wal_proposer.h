// WalProposer: a compute's end of the WAL service. Wins a term, then commits WAL on a majority of safekeepers.
//
// Unit: LSNs are record ends. Owns its connections, an event loop, and a thread per safekeeper that connects and votes;
// the destructor stops them. Lost safekeepers are tried again for ever; one that lags behind the buffer is fed from a
// donor (READ_WAL) and never delays the others. The membership may change at any time: new members are connected to,
// those that left are dropped, the term stays (docs/protocols/membership.md).
// Errors: elect(): kFenced: another compute won a later term, again and again, or while this one was away; kTimeout: no majority in time;
//   kInvalid: the safekeepers know the timeline differently (system id, version);
//   kNotFound: a majority does not have the timeline.
// Threads: elect() once, then append() from one thread; commit_lsn(), stats() and stop() from any.
// Protocol: docs/protocols/wal_commit.md. The decisions are in walclient/proposer.h, which is pure.

#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/lsn.h"
#include "base/result.h"
#include "io/net.h"
#include "walclient/proposer.h"
#include "wire/term_history.h"

namespace helium::walclient {

using helium::TermHistory;
using helium::TermSwitch;

struct Safekeeper {
  uint64_t id = 0;
  HostPort address;  // its pg protocol port
};

class WalProposer {
  struct Impl;

 public:
  struct Options {
    TenantTimelineId timeline;
    int pg_version = 15;
    uint64_t system_id = 0;   // 0: not known yet; learned from the safekeepers, who must agree
    std::vector<Safekeeper> safekeepers;  // to begin with: they tell who the members are, now and later
    EarlierTerms earlier;     // of this compute, under proposers before this one
    size_t buffer_bytes = 64 * 1024 * 1024;
    // Another compute holds a later term: end everything. Called at most once, at once (before elect() has won only if
    // `earlier` says that this compute comes back), from a thread of its own; it may call stop(), but must not destroy the proposer.
    std::function<void(uint64_t newer_term)> on_fenced;
    // commit_lsn advanced. From whoever turns the loop, in order; must be quick and must not call back.
    std::function<void(Lsn)> on_commit;
  };

  struct Elected {
    uint64_t term = 0;
    Lsn start_lsn;        // X: the end of WAL that the majority agreed on; committed
    HostPort donor;       // a safekeeper that has committed WAL up to X
    uint64_t system_id = 0;
    Lsn timeline_start;   // the timeline's first LSN at the safekeepers
  };

  explicit WalProposer(Options options);
  ~WalProposer();
  WalProposer(const WalProposer&) = delete;
  WalProposer& operator=(const WalProposer&) = delete;

  // Wins a term, makes a majority adopt its start X, and tells the safekeepers that X is committed.
  Result<Elected> elect(Timeout timeout);
  // With what this one asked for, won or not: for the next proposer of the same compute. From any thread.
  EarlierTerms terms() const;

  // WAL at `start` = the end of what was appended before (X at first); whole records. Copies into a bounded buffer and
  // returns; waits while the buffer is full of uncommitted WAL. After stop() or fencing it does nothing.
  void append(Lsn start, ByteView whole_records);

  // While it lives, the thread that made it turns the event loop, so that a commit is handed to no other thread. Nothing is sent
  // or heard but in turn(), and while that thread waits in append() or wait_commit(). After elect(); one at a time.
  class Loop {
   public:
    // `bell`: an eventfd that nobody reads, or -1.
    Loop(WalProposer& proposer, int bell);
    ~Loop();
    Loop(const Loop&) = delete;
    Loop& operator=(const Loop&) = delete;
    // Sends what is due, and takes what comes. Returns at the first answer or ring of the bell, or earlier.
    void turn(Timeout longest);

   private:
    Impl& impl_;
    const int bell_;
  };

  // WAL waits, and members that could commit it have promised a later term. If it lasts, nobody won that term, and only this
  // compute's next start gets them back.
  bool is_abandoned() const;

  // What a majority holds durably in this term. Never falls.
  Lsn commit_lsn() const;
  // Waits until commit_lsn() >= lsn. Errors: kTimeout, kFenced, kCanceled.
  Status wait_commit(Lsn lsn, Timeout timeout);

  struct SafekeeperState {
    uint64_t id = 0;
    HostPort address;
    bool connected = false;
    Lsn flush_lsn;
    std::string error;  // why it takes no part, in the election or in commits; empty: it does
  };
  // Those that it speaks to: as the options say at first, then as the membership does. Also after stop().
  std::vector<SafekeeperState> safekeepers() const;
  TermHistory term_history() const;  // of the elected term

  // Ends all threads; appended WAL that is not committed yet may or may not be.
  void stop();

 private:
  friend struct WalProposerInside;  // a test's
  std::unique_ptr<Impl> impl_;
};

}  // namespace helium::walclient
