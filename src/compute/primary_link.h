// What a standby's agent asks of the primary's PostgreSQL. A standby works without either.
//
// Errors: the primary's own, and those of the connection; kCanceled at the stop. Threads: any; they block.

#pragma once

#include <functional>
#include <stop_token>
#include <string>

#include "compute/peers.h"
#include "compute/wal_relay.h"

namespace helium::compute {

Status ask_for_checkpoint(const Peers::Primary& primary, const std::string& name, const std::stop_token& stop);

// Whether a message of hot standby feedback names a transaction: with hot_standby_feedback off it does not.
bool holds_rows_back(ByteView feedback);

// Passes the relay's feedback on, for as long as it holds rows back. PostgreSQL takes feedback only from who streams its WAL, so
// that is received and dropped. No flush position is reported: it never counts as a synchronous standby.
Status pass_feedback_on(const Peers::Primary& primary, const std::string& name, const WalRelay& relay, const std::stop_token& stop,
                        const std::function<void()>& on_connected);

}  // namespace helium::compute
