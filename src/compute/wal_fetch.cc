#include "compute/wal_fetch.h"

#include <fmt/format.h>
#include <libpq-fe.h>
#include <poll.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <string>

#include "auth/identity.h"

namespace helium::compute {
namespace {

using Clock = std::chrono::steady_clock;
constexpr std::chrono::milliseconds kTick{100};  // how soon a cancel is seen

struct Finish {
  void operator()(PGconn* connection) const { PQfinish(connection); }
};
struct Clear {
  void operator()(PGresult* result) const { PQclear(result); }
};
using Connection = std::unique_ptr<PGconn, Finish>;

std::unexpected<Error> failed(const Connection& connection) {
  std::string text = PQerrorMessage(connection.get());
  while (!text.empty() && (text.back() == '\n' || text.back() == ' ')) text.pop_back();
  return fail(ErrorCode::kUnavailable, text);
}

// kLsnTooOld: it does not have that WAL.
std::unexpected<Error> why_ended(const Connection& connection, const PGresult* result) {
  const char* const state = PQresultErrorField(result, PG_DIAG_SQLSTATE);
  if (state == nullptr) return fail(ErrorCode::kUnavailable, "the safekeeper ended the stream");
  return fail(std::string_view(state) == "58P01" ? ErrorCode::kLsnTooOld : ErrorCode::kUnavailable,
              failed(connection).error().message);
}

using Canceled = std::function<bool()>;

// Until the socket is ready, in short pieces.
Status wait_ready(const Connection& connection, short events, Clock::time_point deadline, const Canceled& canceled) {
  while (true) {
    if (canceled && canceled()) return fail(ErrorCode::kCanceled, "the compute is stopping");
    const auto left = std::chrono::duration_cast<std::chrono::milliseconds>(deadline - Clock::now());
    if (left.count() <= 0) return fail(ErrorCode::kUnavailable, "the safekeeper gives no more");
    pollfd ready{PQsocket(connection.get()), events, 0};
    if (::poll(&ready, 1, static_cast<int>(std::min(left, kTick).count())) > 0) return {};
  }
}

Status wait_connected(const Connection& connection, Clock::time_point deadline, const Canceled& canceled) {
  if (PQstatus(connection.get()) == CONNECTION_BAD) return failed(connection);
  PostgresPollingStatusType next = PGRES_POLLING_WRITING;
  while (next != PGRES_POLLING_OK) {
    if (next == PGRES_POLLING_FAILED) return failed(connection);
    HELIUM_TRY(wait_ready(connection, next == PGRES_POLLING_READING ? POLLIN : POLLOUT, deadline, canceled));
    // libpq gives the token to whoever asks for it.
    if (next == PGRES_POLLING_READING) HELIUM_TRY(auth::check_server(PQsocket(connection.get()), auth::own_pass(), kTick));
    next = PQconnectPoll(connection.get());
  }
  return {};
}

Result<Connection> start_replication(const HostPort& safekeeper, const TenantTimelineId& timeline, Lsn start,
                                     Clock::time_point deadline, const Canceled& canceled) {
  const std::string port = std::to_string(safekeeper.port);
  const std::string options = fmt::format("-c tenant_id={} -c timeline_id={} -c wal_sender_timeout=0",
                                          to_string(timeline.tenant), to_string(timeline.timeline));
  const std::string token = auth::own_pass().token;
  const char* const names[] = {"host",    "port",             "user",    "replication",
                               "options", "application_name", "sslmode", "gssencmode", "password", nullptr};
  const char* const values[] = {safekeeper.host.c_str(), port.c_str(),  "cloud_admin", "true",
                                options.c_str(),         "compute_ctl", "disable",     "disable", token.c_str(), nullptr};
  Connection connection(PQconnectStartParams(names, values, 0));
  if (!connection) return fail(ErrorCode::kUnavailable, "out of memory");
  HELIUM_TRY(wait_connected(connection, deadline, canceled));
  const std::string command = fmt::format("START_REPLICATION PHYSICAL {}", to_string(start));
  if (PQsendQuery(connection.get(), command.c_str()) != 1) return failed(connection);
  while (PQisBusy(connection.get()) == 1) {
    HELIUM_TRY(wait_ready(connection, POLLIN, deadline, canceled));
    if (PQconsumeInput(connection.get()) != 1) return failed(connection);
  }
  const std::unique_ptr<PGresult, Clear> result(PQgetResult(connection.get()));
  if (PQresultStatus(result.get()) != PGRES_COPY_BOTH) return why_ended(connection, result.get());
  return connection;
}

Result<Bytes> next_message(const Connection& connection, Clock::time_point deadline, const Canceled& canceled) {
  while (true) {
    if (canceled && canceled()) return fail(ErrorCode::kCanceled, "the compute is stopping");
    char* data = nullptr;
    const int size = PQgetCopyData(connection.get(), &data, 1);
    if (size > 0) {
      Bytes message(reinterpret_cast<std::byte*>(data), reinterpret_cast<std::byte*>(data) + size);
      PQfreemem(data);
      return message;
    }
    if (size == -1) {
      const std::unique_ptr<PGresult, Clear> result(PQisBusy(connection.get()) == 1 ? nullptr : PQgetResult(connection.get()));
      return why_ended(connection, result.get());
    }
    if (size == -2) return failed(connection);
    HELIUM_TRY(wait_ready(connection, POLLIN, deadline, canceled));
    if (PQconsumeInput(connection.get()) != 1) return failed(connection);
  }
}

// Appends as much as it gets.
Status fetch_from(const HostPort& safekeeper, const WalFetch& fetch, Bytes& wal) {
  constexpr size_t kWalHead = 1 + 8 + 8 + 8;  // 'w', start, end of WAL, time
  const auto at = [&] { return fetch.from + wal.size(); };
  Clock::time_point deadline = Clock::now() + fetch.patience;
  HELIUM_ASSIGN(const Connection connection, start_replication(safekeeper, fetch.timeline, at(), deadline, fetch.canceled));
  while (at() < fetch.upto) {
    HELIUM_ASSIGN(const Bytes message, next_message(connection, deadline, fetch.canceled));
    if (message.front() != std::byte{'w'}) continue;
    if (message.size() < kWalHead) return fail(ErrorCode::kUnavailable, "a malformed message of WAL");
    const Lsn start(__builtin_bswap64(load<uint64_t>(message.data() + 1)));
    if (start != at())
      return fail(ErrorCode::kUnavailable, fmt::format("WAL at {} came, {} was expected", to_string(start), to_string(at())));
    const ByteView more = ByteView(message).subspan(kWalHead, std::min<uint64_t>(message.size() - kWalHead, fetch.upto - at()));
    wal.insert(wal.end(), more.begin(), more.end());
    deadline = Clock::now() + fetch.patience;  // keepalives do not count: it may lag behind `upto`
  }
  return {};
}

}  // namespace

Result<Bytes> fetch_wal(const std::vector<HostPort>& safekeepers, const WalFetch& fetch) {
  Bytes wal;
  if (fetch.from == fetch.upto) return wal;
  wal.reserve(fetch.upto - fetch.from);
  Error error{ErrorCode::kUnavailable, "no safekeeper is known"};
  for (const HostPort& safekeeper : safekeepers) {
    const Status fetched = fetch_from(safekeeper, fetch, wal);
    if (fetched) return wal;
    if (fetched.error().code == ErrorCode::kCanceled) return fail(fetched.error());
    // It is gone only if all say so: an archiver would pass over it for good.
    if (&safekeeper == &safekeepers.front() || error.code == ErrorCode::kLsnTooOld) error = fetched.error();
  }
  return fail(std::move(error).context(fmt::format("fetch WAL from {} to {}", to_string(fetch.from), to_string(fetch.upto))));
}

}  // namespace helium::compute
