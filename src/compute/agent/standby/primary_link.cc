#include "compute/agent/standby/primary_link.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <bit>
#include <utility>

#include "common/auth/identity.h"
#include "common/base/log.h"
#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"
#include "compute/agent/standby/relayed_peer.h"
#include "compute/agent/sandbox/gateway_client.h"

namespace helium::agent {
namespace {

using walclient::PgSocket;
using LinkClock = std::chrono::steady_clock;

constexpr Timeout kPrimaryTimeout{5000};
constexpr Timeout kCheckpointTimeout{60'000};
constexpr Timeout kLinkPollInterval{200};

Status await_ready(PgSocket& socket, Timeout timeout, const std::stop_token& stop) {
  for (const auto deadline = LinkClock::now() + timeout; LinkClock::now() < deadline;) {
    if (stop.stop_requested()) return fail(ErrorCode::kCanceled, "the compute is stopping");
    HELIUM_ASSIGN(const auto message, socket.receive(kLinkPollInterval));
    if (message && message->type == 'E') return fail(walclient::to_error(message->payload));
    if (message && message->type == 'Z') return {};
  }
  return fail(ErrorCode::kTimeout, "the primary did not respond");
}

Result<PgSocket> connect_primary(const Peers::Primary& primary, const std::string& name,
                                 std::map<std::string, std::string> parameters, const std::stop_token& stop) {
  HELIUM_ASSIGN(Fd fd, open_primary_socket(primary));
  set_send_timeout(fd, kPrimaryTimeout);
  PgSocket socket(std::move(fd));
  parameters.insert({{"user", "cloud_admin"}, {"application_name", name}});
  HELIUM_TRY(socket.send(wire::encode_startup_packet(parameters)));
  HELIUM_TRY(await_ready(socket, kPrimaryTimeout, stop));
  return socket;
}

// Receives and discards WAL until kLinkPollInterval has passed or the primary requests a reply. Returns true if any
// message arrived.
Result<bool> discard_wal(PgSocket& socket, Lsn& received_lsn, const std::function<void()>& on_keepalive) {
  bool received_any = false;
  for (const auto until = LinkClock::now() + kLinkPollInterval; LinkClock::now() < until;) {
    HELIUM_ASSIGN(const auto message, socket.receive(kLinkPollInterval));
    if (!message) break;
    received_any = true;
    if (message->type == 'E') return fail(walclient::to_error(message->payload));
    if (message->type != 'd') continue;
    HELIUM_ASSIGN(const wire::FeedMessage content, wire::parse_feed_message(message->payload));
    if (const auto* wal = std::get_if<wire::WalData>(&content)) received_lsn = wal->start + wal->bytes.size();
    const auto* keepalive = std::get_if<wire::Keepalive>(&content);
    if (keepalive != nullptr) on_keepalive();
    if (keepalive != nullptr && keepalive->reply_requested) break;
  }
  return received_any;
}

}  // namespace

// Opens a socket to the primary's PostgreSQL. A standby's agent has no password to log in with. So if authentication is
// on, it uses the Unix socket in the primary's endpoint directory, which requires no password, instead of TCP.
Result<Fd> open_primary_socket(const Peers::Primary& primary) {
  if (is_relayed(primary.api))
    return connect_to_relayed_postgres(primary.api, primary.pg_address.port, kPrimaryTimeout);
  if (is_sandboxed()) return connect_to_sandboxed_peer("postgres", primary.api, kPrimaryTimeout);
  if (!auth::is_enabled() && !primary.pg_address.host.empty()) return tcp_connect(primary.pg_address, kPrimaryTimeout);
  HELIUM_ASSIGN(const Fd dir,
                open_file("/proc/" + std::to_string(primary.agent) + "/cwd/sock", O_RDONLY | O_DIRECTORY));
  return connect_blocking_in(dir, ".s.PGSQL." + std::to_string(primary.pg_address.port));
}

Status request_checkpoint(const Peers::Primary& primary, const std::string& name, const std::stop_token& stop) {
  HELIUM_ASSIGN(PgSocket socket, connect_primary(primary, name, {{"database", "postgres"}}, stop));
  HELIUM_TRY(socket.send(wire::MessageWriter().begin('Q').text("CHECKPOINT").end().begin('X').end().view()));
  return await_ready(socket, kCheckpointTimeout, stop);
}

PrimarySubtrans::~PrimarySubtrans() {
  if (socket_) (void)socket_->send_message('X', {});
}

Bytes PrimarySubtrans::read(uint32_t segment) {
  if (has_failed_) return {};
  Result<Bytes> file = fetch(segment);
  if (file) return std::move(*file);
  has_failed_ = true;
  log::info("could not read the primary's pg_subtrans: older subtransactions of open transactions are treated as "
            "aborted",
            {{"why", file.error()}});
  return {};
}

Result<Bytes> PrimarySubtrans::fetch(uint32_t segment) {
  if (!socket_) {
    const std::optional<Peers::Primary> primary = peers_.find_primary();
    if (!primary) return fail(ErrorCode::kUnavailable, "no primary is running");
    // Override these settings, because the database's owner may have changed them and this session runs as a superuser.
    const auto connect = [&](const char* database) {
      return connect_primary(*primary, name_,
                             {{"database", database},
                              {"search_path", "pg_catalog"},
                              {"role", "none"},
                              {"statement_timeout", "0"},
                              {"bytea_output", "hex"}},
                             stop_);
    };
    Result<PgSocket> socket = connect("postgres");
    if (!socket && socket.error().code != ErrorCode::kTimeout) socket = connect("template1");
    if (!socket) return fail(std::move(socket).error());
    socket_.emplace(std::move(*socket));
  }
  const std::string query = fmt::format("SELECT pg_read_binary_file('pg_subtrans/{:04X}', 0, 262144, true)", segment);
  HELIUM_TRY(socket_->send(wire::MessageWriter().begin('Q').text(query).end().view()));
  Bytes file;
  while (!stop_.stop_requested()) {
    HELIUM_ASSIGN(const auto message, socket_->receive(kPrimaryTimeout));
    if (!message) return fail(ErrorCode::kTimeout, "the primary did not respond");
    if (message->type == 'E') return fail(walclient::to_error(message->payload));
    if (message->type == 'Z') return file;
    if (message->type != 'D') continue;
    HELIUM_ASSIGN(const std::vector<std::string> row, wire::parse_data_row(message->payload));
    // The column is a bytea in hex format: a backslash, an x, and two hex digits per byte.
    const std::string_view text = row.empty() ? std::string_view() : row.front();
    const auto digit = [&](size_t at) { return text[at] <= '9' ? text[at] - '0' : text[at] - 'a' + 10; };
    for (size_t at = 2; at + 1 < text.size(); at += 2) {
      file.push_back(static_cast<std::byte>(digit(at) << 4 | digit(at + 1)));
    }
  }
  return fail(ErrorCode::kCanceled, "the compute is stopping");
}

Bytes encode_feedback(uint64_t xmin) {
  ByteWriter out;
  out.u8('h');
  out.u64(std::byteswap(static_cast<uint64_t>(wire::pg_time_now())));
  out.u32(std::byteswap(static_cast<uint32_t>(xmin)));
  out.u32(std::byteswap(static_cast<uint32_t>(xmin >> 32)));
  out.u64(0);  // catalog_xmin and its epoch
  return out.take();
}

uint64_t feedback_xmin(ByteView feedback) {
  // Byte offsets in a hot standby feedback message, and its size. The layout is 'h', i64 time, u32 xmin, u32 xmin's
  // epoch, u32 catalog_xmin, u32 catalog_xmin's epoch.
  constexpr size_t kXminAt = 9, kCatalogXminAt = 17, kSize = 25;
  if (feedback.size() < kSize) return 0;
  uint64_t oldest = 0;
  for (const size_t at : {kXminAt, kCatalogXminAt}) {
    const uint32_t xid = std::byteswap(load<uint32_t>(&feedback[at]));
    const uint64_t full_xid = uint64_t{std::byteswap(load<uint32_t>(&feedback[at + 4]))} << 32 | xid;
    if (xid != 0 && (oldest == 0 || full_xid < oldest)) oldest = full_xid;
  }
  return oldest;
}

bool feedback_has_xmin(ByteView feedback) { return feedback_xmin(feedback) != 0; }

Status forward_feedback(const Peers::Primary& primary, const std::string& name,
                        const std::function<FeedbackToSend()>& current, const std::stop_token& stop,
                        const std::function<void()>& on_applied) {
  // wal_sender_timeout limits how long a stopping primary waits for this connection.
  HELIUM_ASSIGN(
      PgSocket socket,
      connect_primary(primary, name, {{"replication", "true"}, {"options", "-c wal_sender_timeout=15s"}}, stop));
  Lsn received_lsn = primary.commit_lsn;
  HELIUM_TRY(walclient::start_copy(socket, "START_REPLICATION " + to_string(received_lsn), kPrimaryTimeout));
  // The loop sends the feedback and then a status update that requests a keepalive in reply. The walsender processes
  // messages in order, so its first keepalive shows that it has applied the feedback.
  bool is_applied = false;
  const auto on_keepalive = [&] {
    if (!std::exchange(is_applied, true)) on_applied();
  };
  for (auto last_received_at = LinkClock::now(); LinkClock::now() - last_received_at < 3 * kPrimaryTimeout;) {
    const FeedbackToSend state = current();
    if (stop.stop_requested() || !feedback_has_xmin(state.message)) return socket.send_message('X', {});
    HELIUM_TRY(socket.send_copy_data({state.message}));
    HELIUM_TRY(socket.send_copy_data(
        {wire::encode_standby_status({received_lsn, Lsn(), state.replayed_lsn, true}, wire::pg_time_now())}));
    HELIUM_ASSIGN(const bool received_any, discard_wal(socket, received_lsn, on_keepalive));
    if (received_any) last_received_at = LinkClock::now();
  }
  return fail(ErrorCode::kTimeout, "the primary did not respond");
}

}  // namespace helium::agent
