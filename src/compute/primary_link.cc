#include "compute/primary_link.h"

#include <fcntl.h>

#include "auth/identity.h"
#include "io/durable_file.h"
#include "io/unix_socket.h"

namespace helium::compute {
namespace {

using walclient::PgSocket;
using LinkClock = std::chrono::steady_clock;

constexpr Timeout kPrimaryPatience{5000};
constexpr Timeout kCheckpointPatience{60'000};
constexpr Timeout kLinkTurn{200};

Status await_ready(PgSocket& socket, Timeout patience, const std::stop_token& stop) {
  for (const auto deadline = LinkClock::now() + patience; LinkClock::now() < deadline;) {
    if (stop.stop_requested()) return fail(ErrorCode::kCanceled, "the compute is stopping");
    HELIUM_ASSIGN(const auto message, socket.receive(kLinkTurn));
    if (message && message->type == 'E') return fail(walclient::to_error(message->payload));
    if (message && message->type == 'Z') return {};
  }
  return fail(ErrorCode::kTimeout, "the primary does not answer");
}

// No agent knows a password. On the socket in the primary's folder none is asked for.
Result<Fd> reach_primary(const Peers::Primary& primary) {
  if (!auth::is_on()) return tcp_connect(primary.pg_address, kPrimaryPatience);
  HELIUM_ASSIGN(const Fd folder, open_file("/proc/" + std::to_string(primary.agent) + "/cwd/sock", O_RDONLY | O_DIRECTORY));
  HELIUM_ASSIGN(Fd socket, connect_in(folder, ".s.PGSQL." + std::to_string(primary.pg_address.port)));
  ::fcntl(socket.get(), F_SETFL, 0);  // blocking
  return socket;
}

Result<PgSocket> connect_primary(const Peers::Primary& primary, const std::string& name,
                                 std::map<std::string, std::string> parameters, const std::stop_token& stop) {
  HELIUM_ASSIGN(Fd fd, reach_primary(primary));
  set_send_timeout(fd, kPrimaryPatience);
  PgSocket socket(std::move(fd));
  parameters.insert({{"user", "cloud_admin"}, {"application_name", name}});
  HELIUM_TRY(socket.send(wire::encode_startup_packet(parameters)));
  HELIUM_TRY(await_ready(socket, kPrimaryPatience, stop));
  return socket;
}

// Until the turn is over, or a reply is asked for. True: the primary said something.
Result<bool> drop_wal(PgSocket& socket, Lsn& received_lsn) {
  bool heard = false;
  for (const auto until = LinkClock::now() + kLinkTurn; LinkClock::now() < until;) {
    HELIUM_ASSIGN(const auto message, socket.receive(kLinkTurn));
    if (!message) break;
    heard = true;
    if (message->type == 'E') return fail(walclient::to_error(message->payload));
    if (message->type != 'd') continue;
    HELIUM_ASSIGN(const wire::FeedMessage content, wire::parse_feed_message(message->payload));
    if (const auto* wal = std::get_if<wire::WalData>(&content)) received_lsn = wal->start + wal->bytes.size();
    if (const auto* keepalive = std::get_if<wire::Keepalive>(&content); keepalive && keepalive->reply_requested) break;
  }
  return heard;
}

}  // namespace

Status ask_for_checkpoint(const Peers::Primary& primary, const std::string& name, const std::stop_token& stop) {
  HELIUM_ASSIGN(PgSocket socket, connect_primary(primary, name, {{"database", "postgres"}}, stop));
  HELIUM_TRY(socket.send(wire::MessageWriter().begin('Q').text("CHECKPOINT").end().begin('X').end().view()));
  return await_ready(socket, kCheckpointPatience, stop);
}

bool holds_rows_back(ByteView feedback) {
  // 'h', i64 time, u32 xmin, u32 its epoch, u32 catalog_xmin, u32 its epoch
  constexpr size_t kXminAt = 9, kCatalogXminAt = 17, kSize = 25;
  return feedback.size() >= kSize && (load<uint32_t>(&feedback[kXminAt]) != 0 || load<uint32_t>(&feedback[kCatalogXminAt]) != 0);
}

Status pass_feedback_on(const Peers::Primary& primary, const std::string& name, const WalRelay& relay, const std::stop_token& stop,
                        const std::function<void()>& on_connected) {
  // A primary that stops waits for its standbys, so long at most.
  HELIUM_ASSIGN(PgSocket socket,
                connect_primary(primary, name, {{"replication", "true"}, {"options", "-c wal_sender_timeout=15s"}}, stop));
  Lsn received_lsn = primary.commit_lsn;
  HELIUM_TRY(walclient::start_copy(socket, "START_REPLICATION " + to_string(received_lsn), kPrimaryPatience));
  on_connected();
  for (auto heard_at = LinkClock::now(); LinkClock::now() - heard_at < 3 * kPrimaryPatience;) {
    const WalRelay::State state = relay.state();
    if (stop.stop_requested() || !holds_rows_back(state.feedback)) return socket.send_message('X', {});
    HELIUM_TRY(socket.send_copy_data({state.feedback}));
    HELIUM_TRY(socket.send_copy_data({wire::encode_standby_status({received_lsn, Lsn(), state.replayed_lsn, true}, wire::pg_time_now())}));
    HELIUM_ASSIGN(const bool heard, drop_wal(socket, received_lsn));
    if (heard) heard_at = LinkClock::now();
  }
  return fail(ErrorCode::kTimeout, "the primary does not answer");
}

}  // namespace helium::compute
