// CommittedWalReader streams the timeline's committed WAL from a given position, without gaps, from any safekeeper that
// has it.
//
// Committed WAL is identical on all safekeepers, so the stream can continue on another one. The reader switches when
// its safekeeper fails, or sends nothing although more WAL is known to be committed. That happens when the safekeeper
// is cut off from the primary, was replaced, or hangs.
// Ownership: `spec` and `peers` must outlive this object, and the caller must keep `peers` up to date.
// Threads: not thread-safe.

#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "compute/agent/peers.h"
#include "common/pg/wal/wal_stream.h"
#include "common/walclient/pg_socket.h"

namespace helium::agent {

class CommittedWalReader {
 public:
  CommittedWalReader(const EndpointSpec& spec, Peers& peers, Lsn from) : spec_(spec), peers_(peers), position_(from) {}

  // Returns the WAL at position() and advances position() past it. The bytes are valid until the next call. An empty
  // result means that no WAL is available now. Blocks only while connecting.
  // Errors: kLsnTooOld if the WAL has expired.
  Result<ByteView> next();
  Lsn position() const { return position_; }
  int fd() const { return socket_ ? socket_->fd().get() : -1; }  // Poll this after next() returned nothing.

  void report(const wire::StandbyStatus& status);  // Sends the status that `helium safekeeper status` shows.
  uint64_t safekeeper_id() const { return socket_ ? source_.id : 0; }
  const std::string& last_error() const { return last_error_; }  // Why the last stream ended.

 private:
  using Clock = std::chrono::steady_clock;
  struct Failure {
    Clock::time_point at;
    ErrorCode code = ErrorCode::kUnavailable;
  };
  Status connect();
  Status check_stalled();
  Result<ByteView> receive();

  const EndpointSpec& spec_;
  Peers& peers_;
  Lsn position_;
  Peers::Safekeeper source_;
  std::optional<walclient::PgSocket> socket_;
  Clock::time_point progress_at_;         // The last time that the safekeeper sent WAL or had none to send.
  std::map<uint64_t, Failure> failures_;  // The most recent failure, by safekeeper id.
  std::string last_error_ = "no safekeeper responds";
};

// visit_records() feeds `wal` to the decoder and calls the visitor for each record that is now complete.
// Errors: kCorrupt, or the visitor's error.
using RecordVisitor = std::function<Status(const pg::WalRecordView&)>;
Status visit_records(pg::WalStreamDecoder& decoder, ByteView wal, const RecordVisitor& visit);

}  // namespace helium::agent
