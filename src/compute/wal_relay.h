// WalRelay: the walsender that a standby's PostgreSQL follows. It listens on a socket in the endpoint's folder, and passes
// CommittedWal on. So PostgreSQL sees one stream whatever becomes of safekeepers, and the agent sees each record before it is
// replayed, how far replay is, and the hot standby feedback.
//
// It sends kAheadBytes beyond the replay position at most: WAL that a paused standby has no use for stays at the safekeepers.
// Ownership: spec and peers outlive it. Threads: run() on one, which calls back; state() from any.
// Source: PostgreSQL 14 to 18 walreceiver.c: it writes WAL where each message says.

#pragma once

#include <mutex>
#include <stop_token>

#include "compute/committed_wal.h"
#include "compute/replay_prologue.h"

namespace helium::compute {

class WalRelay {
 public:
  static constexpr uint64_t kAheadBytes = uint64_t{32} << 20;

  struct Options {
    uint64_t system_identifier = 0;
    Lsn from_lsn;        // a record's end; PostgreSQL needs nothing before it
    Lsn consistent_lsn;  // it may need all up to there before it replays anything
    RecordVisitor on_record;  // once for each, before PostgreSQL has it; an error ends run()
    std::function<bool(Lsn)> may_send;  // WAL from there on; asked again soon
    ReplayPrologue prologue;  // replaces the WAL up to its end; may be empty
    Bytes first_feedback;     // counts until PostgreSQL sends its own
  };
  WalRelay(const EndpointSpec& spec, Peers& peers, Options options);

  Status listen();
  // One walreceiver after the other, until the stop. Errors: this life cannot follow any further.
  Status run(const std::stop_token& stop);

  struct State {
    Lsn received_lsn, replayed_lsn;  // as PostgreSQL said last
    Bytes feedback;                  // its last hot standby feedback, the message as it came
    uint64_t safekeeper_id = 0;      // 0: none, for `trouble`
    std::string trouble = "PostgreSQL has not asked for it";
  };
  State state() const;
  Lsn replayed_lsn() const;

 private:
  Result<Lsn> greet(walclient::PgSocket& receiver) const;
  Status stream(walclient::PgSocket& receiver, Lsn asked_lsn, const std::stop_token& stop);
  Status send_prologue(walclient::PgSocket& receiver, Lsn asked_lsn) const;
  Status hear(walclient::PgSocket& receiver);
  Status ask_and_tell(walclient::PgSocket& receiver, CommittedWal& source);
  Status look_at(Lsn start, ByteView wal);

  const EndpointSpec& spec_;
  Peers& peers_;
  const Options options_;
  Fd listener_;
  pg::WalStreamDecoder decoder_;
  std::chrono::steady_clock::time_point asked_at_;

  mutable std::mutex mutex_;
  State state_;  // guarded by it
};

}  // namespace helium::compute
