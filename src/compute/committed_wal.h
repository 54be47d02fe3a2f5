// CommittedWal: the timeline's committed WAL from a position on, without gaps, from whichever safekeeper has it.
//
// Committed WAL is the same everywhere, so one safekeeper goes on where another one ended. One is left when it fails, or
// sends nothing although more is known to be committed (it is cut off from the primary, was replaced, or hangs).
// Ownership: spec and peers outlive it; somebody else keeps the peers fresh. Threads: one.

#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "compute/peers.h"
#include "pg/wal_stream.h"
#include "walclient/pg_socket.h"

namespace helium::compute {

class CommittedWal {
 public:
  CommittedWal(const EndpointSpec& spec, Peers& peers, Lsn from) : spec_(spec), peers_(peers), position_(from) {}

  // The bytes at position(), which moves behind them; valid until the next call. Empty: none now. Waits only to connect.
  // Errors: kLsnTooOld: they have expired.
  Result<ByteView> next();
  Lsn position() const { return position_; }
  int fd() const { return socket_ ? socket_->fd().get() : -1; }  // to wait on, when next() had nothing

  void report(const wire::StandbyStatus& status);  // for `helium safekeeper status`
  uint64_t safekeeper_id() const { return socket_ ? source_.id : 0; }
  const std::string& trouble() const { return trouble_; }  // why the last one was left

 private:
  using Clock = std::chrono::steady_clock;
  struct Failure {
    Clock::time_point at;
    ErrorCode code = ErrorCode::kUnavailable;
  };
  Status connect();
  Status check_silence();
  Result<ByteView> receive();

  const EndpointSpec& spec_;
  Peers& peers_;
  Lsn position_;
  Peers::Safekeeper source_;
  std::optional<walclient::PgSocket> socket_;
  Clock::time_point content_at_;          // when it last sent WAL, or had no reason to
  std::map<uint64_t, Failure> failures_;  // the last one of each safekeeper
  std::string trouble_ = "no safekeeper answers";
};

// Feeds the decoder, and visits the records that are whole then. Errors: kCorrupt; the visitor's.
using RecordVisitor = std::function<Status(const pg::WalRecordView&)>;
Status visit_records(pg::WalStreamDecoder& decoder, ByteView wal, const RecordVisitor& visit);

}  // namespace helium::compute
