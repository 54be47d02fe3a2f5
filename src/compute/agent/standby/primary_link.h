// Requests that a standby's agent sends to the primary's PostgreSQL. A standby also works without them.
//
// Errors: those of the primary and of the connection, and kCanceled after a stop request. Threads: any. The calls
// block.

#pragma once

#include <functional>
#include <stop_token>
#include <string>

#include "compute/agent/peers.h"
#include "common/walclient/pg_socket.h"

namespace helium::agent {

// Returns a blocking socket on which the primary accepts cloud_admin without a password.
Result<Fd> open_primary_socket(const Peers::Primary& primary);

// Runs CHECKPOINT on the primary and waits up to a minute for it. `name` is the session's application_name.
Status request_checkpoint(const Peers::Primary& primary, const std::string& name, const std::stop_token& stop);

// Reads files of the primary's pg_subtrans over one connection, which it opens when the first one is needed.
// It returns no bytes for a file that does not exist, and for every file after an error.
class PrimarySubtrans {
 public:
  PrimarySubtrans(const Peers& peers, std::string name, std::stop_token stop)
      : peers_(peers), name_(std::move(name)), stop_(std::move(stop)) {}
  ~PrimarySubtrans();
  Bytes read(uint32_t segment);

 private:
  Result<Bytes> fetch(uint32_t segment);

  const Peers& peers_;
  const std::string name_;
  const std::stop_token stop_;
  std::optional<walclient::PgSocket> socket_;
  bool has_failed_ = false;
};

// encode_feedback() builds a hot standby feedback message for `xmin`. feedback_xmin() returns the older of a message's
// xmin and catalog_xmin. Both represent a transaction id as epoch << 32 | xid, and none as 0.
Bytes encode_feedback(uint64_t xmin);
uint64_t feedback_xmin(ByteView feedback);

// Returns true if a hot standby feedback message names a transaction. It does not when hot_standby_feedback is off.
bool feedback_has_xmin(ByteView feedback);

struct FeedbackToSend {
  Bytes message;
  Lsn replayed_lsn;
};

// Forwards the current feedback to the primary for as long as it names a transaction. PostgreSQL accepts feedback only
// from a client that streams WAL, so the function receives WAL and discards it. It reports no flush position, so it
// never counts as a synchronous standby.
// Calls `on_applied` once, when the primary has processed the first message.
Status forward_feedback(const Peers::Primary& primary, const std::string& name,
                        const std::function<FeedbackToSend()>& current, const std::stop_token& stop,
                        const std::function<void()>& on_applied);

}  // namespace helium::agent
