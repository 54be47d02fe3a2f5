#include "compute/agent/wal/wal_fetch.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/threads/backoff.h"
#include "common/walclient/pg_socket.h"

namespace helium::agent {
namespace {

using Clock = std::chrono::steady_clock;
constexpr Timeout kCancelCheckInterval{100};  // Interval between checks for cancellation.
// Timeouts of successive connection attempts. The maximum is never reached, because the fetch's deadline comes first.
constexpr Backoff<Timeout> kConnectTimeouts{Timeout(250), std::chrono::hours(24)};

Status check_deadline(const WalFetch& fetch, Clock::time_point deadline) {
  if (fetch.canceled && fetch.canceled()) return fail(ErrorCode::kCanceled, "the compute is stopping");
  return Clock::now() < deadline ? Status()
                                 : fail(ErrorCode::kUnavailable, "timed out waiting for WAL from the safekeeper");
}

// A connection attempt cannot be canceled, so the first attempts have short timeouts.
Result<walclient::PgSocket> connect_for(const WalFetch& fetch, const HostPort& safekeeper, Clock::time_point deadline) {
  for (Timeout attempt = kConnectTimeouts.first;; attempt = kConnectTimeouts.next(attempt)) {
    HELIUM_TRY(check_deadline(fetch, deadline));
    const Timeout remaining = std::max(std::chrono::ceil<Timeout>(deadline - Clock::now()), kCancelCheckInterval);
    auto socket =
        walclient::connect_wal_service(safekeeper, fetch.timeline, std::min(attempt, remaining), "compute_ctl");
    if (socket || socket.error().code != ErrorCode::kTimeout) return socket;
  }
}

// Appends to `wal` as much as this safekeeper sends, also if it fails partway.
Status fetch_from(const HostPort& safekeeper, const WalFetch& fetch, Bytes& wal) {
  const auto at = [&] { return fetch.from + wal.size(); };
  Clock::time_point deadline = Clock::now() + fetch.timeout;
  HELIUM_ASSIGN(walclient::PgSocket socket, connect_for(fetch, safekeeper, deadline));
  HELIUM_TRY(socket.send(wire::MessageWriter().begin('Q').text("START_REPLICATION " + to_string(at())).end().view()));
  while (at() < fetch.upto) {
    HELIUM_TRY(check_deadline(fetch, deadline));
    HELIUM_ASSIGN(const auto message, socket.receive(kCancelCheckInterval));
    if (message && message->type == 'E') return fail(walclient::to_error(message->payload));
    if (!message || message->type != 'd') continue;
    HELIUM_ASSIGN(const wire::FeedMessage parsed, wire::parse_feed_message(message->payload));
    const auto* data = std::get_if<wire::WalData>(&parsed);
    // The message is a keepalive. It does not extend the deadline, because a safekeeper that lacks WAL up to
    // `fetch.upto` would send keepalives forever.
    if (data == nullptr) continue;
    if (data->start != at())
      return fail(ErrorCode::kUnavailable,
                  fmt::format("received WAL at {}, but expected {}", to_string(data->start), to_string(at())));
    const ByteView more = data->bytes.first(std::min<uint64_t>(data->bytes.size(), fetch.upto - at()));
    wal.insert(wal.end(), more.begin(), more.end());
    deadline = Clock::now() + fetch.timeout;
    // A safekeeper disconnects a reader that sends no status, even if it is reading. A send error is ignored, because
    // WAL that was already sent is still usable.
    if (at() < fetch.upto)
      (void)socket.send_copy_data({wire::encode_standby_status({.written = at()}, wire::pg_time_now())});
  }
  return {};
}

}  // namespace

Result<Bytes> fetch_wal(const std::vector<HostPort>& safekeepers, const WalFetch& fetch) {
  Bytes wal;
  if (fetch.from == fetch.upto) return wal;
  wal.reserve(fetch.upto - fetch.from);
  Error error{ErrorCode::kUnavailable, "no safekeeper address is known"};
  for (const HostPort& safekeeper : safekeepers) {
    const Status fetched = fetch_from(safekeeper, fetch, wal);
    if (fetched) return wal;
    if (fetched.error().code == ErrorCode::kCanceled) return fail(fetched.error());
    // Report kLsnTooOld only if every safekeeper does, because that error makes PostgreSQL's archiver skip the segment
    // permanently.
    if (&safekeeper == &safekeepers.front() || error.code == ErrorCode::kLsnTooOld) error = fetched.error();
  }
  if (error.code != ErrorCode::kLsnTooOld) error.code = ErrorCode::kUnavailable;
  return fail(
      std::move(error).context(fmt::format("fetch WAL from {} to {}", to_string(fetch.from), to_string(fetch.upto))));
}

}  // namespace helium::agent
