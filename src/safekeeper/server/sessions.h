// The streaming sessions of a connection: push (a compute sends WAL), feed (a pageserver or standby receives committed
// WAL) and read (a compute or peer fetches a range of WAL). Each runs in the connection's thread and returns when the
// stream ends. If the Status is OK, the connection can accept another command.

#pragma once

#include <memory>
#include <string>

#include "common/base/result.h"
#include "safekeeper/wal/feed_cursor.h"
#include "safekeeper/server/metrics.h"
#include "safekeeper/timeline/reply_timer.h"
#include "safekeeper/timeline/timeline.h"
#include "common/walclient/pg_socket.h"
#include "common/wire/pgwire.h"
#include "common/wire/term_range.h"

namespace helium::safekeeper {

// Maps an ErrorCode to the SQLSTATE sent to clients. to_error() in common/walclient/pg_socket.h maps it back.
const char* sqlstate(ErrorCode code);

// Serves START_WAL_PUSH. Handles a proposer's messages until it disconnects, is refused, or is fenced by a later term.
// WAL that lags by more than `lag_limit_bytes` is accepted only slowly (lag_limit.h). Votes are never delayed. 0 means
// no limit.
Status run_push(const std::shared_ptr<walclient::PgSocket>& socket, Timeline& timeline,
                const wire::TermRange& owned_terms, uint64_t lag_limit_bytes);

struct FeedOptions {
  Lsn start;
  FeedKind kind = FeedKind::kReplication;
  std::string reader_name;  // The client's application_name.
  // A kReplication client that sends nothing for this long is disconnected.
  ReplyTimer::Milliseconds sender_timeout = ReplyTimer::kDefaultTimeout;
};
// Serves START_REPLICATION and START_WAL_FEED. Streams committed WAL from `start` until the client ends the stream.
Status run_feed(walclient::PgSocket& socket, Timeline& timeline, const FeedOptions& options);

// Serves READ_WAL. Sends WAL that may be uncommitted to a proposer or peer of the given term.
Status run_read(walclient::PgSocket& socket, Timeline& timeline, const wire::ReadWal& command);

}  // namespace helium::safekeeper
