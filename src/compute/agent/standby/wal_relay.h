// WalRelay acts as the walsender for a standby's PostgreSQL. It listens on a socket in the endpoint's directory and
// forwards WAL from CommittedWalReader. PostgreSQL therefore sees one continuous stream, whatever happens to the
// safekeepers. The agent sees each record before it is replayed, as well as the replay position and the hot standby
// feedback.
//
// It sends at most kAheadBytes beyond the replay position, so WAL that a paused standby cannot use stays on the
// safekeepers.
// Ownership: `spec` and `peers` must outlive it. Threads: run() and the callbacks run on one thread. Any thread may
// call state().
// Source: PostgreSQL 14 to 18 walreceiver.c, which writes WAL at the position given in each message.

#pragma once

#include <stop_token>

#include "common/base/threads/mutex.h"
#include "compute/agent/wal/committed_wal_reader.h"
#include "compute/agent/standby/replay_prologue.h"

namespace helium::agent {

class WalRelay {
 public:
  static constexpr uint64_t kAheadBytes = uint64_t{32} << 20;

  struct Options {
    uint64_t system_identifier = 0;
    // The LSN at which the relay starts to read WAL. It is the end of a record, and PostgreSQL needs no earlier WAL.
    Lsn from_lsn;
    Lsn consistent_lsn;                 // PostgreSQL may need all WAL up to here before it replays anything.
    RecordVisitor on_record;            // Called once for each record, before it is sent. An error ends run().
    std::function<bool(Lsn)> may_send;  // Returns whether WAL from this LSN on may be sent now. It is polled.
    // WAL that the agent generates to tell PostgreSQL about open transactions (replay_prologue.h). It is sent in place
    // of the real WAL before prologue.end_lsn(), and may be empty.
    ReplayPrologue prologue;
    Bytes first_feedback;  // The hot standby feedback to use until PostgreSQL sends its own.
  };
  WalRelay(const EndpointSpec& spec, Peers& peers, Options options);

  // Creates the socket. Call it before PostgreSQL starts.
  Status listen();
  // Serves one walreceiver at a time until a stop is requested. An error means that this run cannot follow the WAL any
  // further.
  Status run(const std::stop_token& stop);

  struct State {
    Lsn received_lsn, replayed_lsn;  // As last reported by PostgreSQL.
    Bytes feedback;                  // PostgreSQL's last hot standby feedback message, unmodified.
    // The safekeeper that WAL is read from. If there is none, this is 0 and `error` gives the reason.
    uint64_t safekeeper_id = 0;
    std::string error = "PostgreSQL has not requested WAL";
  };
  State state() const;
  Lsn replayed_lsn() const;

 private:
  Result<Lsn> handshake(walclient::PgSocket& receiver) const;
  Status stream(walclient::PgSocket& receiver, Lsn requested_lsn, const std::stop_token& stop);
  Status send_prologue(walclient::PgSocket& receiver, Lsn requested_lsn) const;
  Status receive_status(walclient::PgSocket& receiver);
  Status exchange_status(walclient::PgSocket& receiver, CommittedWalReader& source);
  Status decode_new_records(Lsn start, ByteView wal);

  const EndpointSpec& spec_;
  Peers& peers_;
  const Options options_;
  Fd listener_;
  pg::WalStreamDecoder decoder_;
  std::chrono::steady_clock::time_point requested_at_;

  mutable Mutex mutex_;
  State state_ GUARDED_BY(mutex_);
};

}  // namespace helium::agent
