#include "compute/agent/standby/wal_relay.h"

#include <fmt/format.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>

#include "common/base/threads/mutex.h"
#include "common/base/threads/periodic_task.h"
#include "compute/agent/postgres/settings.h"

namespace helium::agent {
namespace {

constexpr Timeout kReceiverTimeout{10'000};
// Intervals for requesting PostgreSQL's position, while it has WAL to replay and while it has none.
constexpr Timeout kStatusIntervalWhileReplaying{20}, kStatusIntervalWhileIdle{1000};
// The longest wait for new WAL before the relay checks again whether it should stop.
constexpr Timeout kRelayIdle{100};

}  // namespace

WalRelay::WalRelay(const EndpointSpec& spec, Peers& peers, Options options)
    : spec_(spec), peers_(peers), options_(std::move(options)), decoder_(options_.from_lsn, spec.pg_version) {
  state_.feedback = options_.first_feedback;
}

Status WalRelay::listen() {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  std::strcpy(address.sun_path, kRelaySocket);
  ::unlink(kRelaySocket);
  listener_ = Fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (listener_ && ::bind(listener_.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0 &&
      ::listen(listener_.get(), 1) == 0) {
    return {};
  }
  return fail_errno(fmt::format("listen on '{}' in the endpoint's directory", kRelaySocket), errno);
}

Status WalRelay::run(const std::stop_token& stop) {
  const std::stop_callback wake(stop, [this] { shutdown_socket(listener_); });
  Status status;
  while (status && !stop.stop_requested()) {
    Fd accepted(::accept4(listener_.get(), nullptr, nullptr, SOCK_CLOEXEC));
    if (!accepted) {
      sleep_unless_stopped(stop, kRelayIdle);
      continue;
    }
    walclient::PgSocket receiver(std::move(accepted));
    if (const Result<Lsn> requested_lsn = handshake(receiver)) status = stream(receiver, *requested_lsn, stop);
    const MutexLock lock(mutex_);
    state_.safekeeper_id = 0;
    state_.error = State().error;
  }
  ::unlink(kRelaySocket);
  return status;
}

// Handles the startup and the commands up to START_REPLICATION. Returns the requested LSN.
Result<Lsn> WalRelay::handshake(walclient::PgSocket& receiver) const {
  HELIUM_TRY(receiver.receive_startup(kReceiverTimeout));
  wire::MessageWriter startup_response;
  startup_response.authentication_ok().parameter_status("server_version",
                                                        fmt::format("{}.0 (Helium)", spec_.pg_version));
  HELIUM_TRY(receiver.send(startup_response.ready_for_query().view()));
  while (true) {
    HELIUM_ASSIGN(const auto message, receiver.receive(kReceiverTimeout));
    if (!message || message->type != 'Q') return fail(ErrorCode::kClosed, "the walreceiver sent no command");
    const std::string_view text = as_text(message->payload);
    HELIUM_ASSIGN(const wire::WalCommand command, wire::parse_wal_command(text.substr(0, text.find('\0'))));
    wire::MessageWriter out;
    if (const auto* start = std::get_if<wire::StartReplication>(&command)) {
      HELIUM_TRY(receiver.send(out.copy_both_response().view()));
      return start->start;
    }
    if (std::holds_alternative<wire::IdentifySystem>(command)) {
      out.row_description({{"systemid", 25}, {"timeline", 23}, {"xlogpos", 25}, {"dbname", 25}})
          .data_row({std::to_string(options_.system_identifier), "1", to_string(peers_.wal_service().commit_lsn),
                     std::nullopt})
          .command_complete("IDENTIFY_SYSTEM");
    } else {
      out.error_response("ERROR", "0A000", "compute_ctl supports only IDENTIFY_SYSTEM and START_REPLICATION");
    }
    HELIUM_TRY(receiver.send(out.ready_for_query().view()));
  }
}

// A walreceiver that disconnects is not an error. PostgreSQL starts another one, which requests WAL from the start of a
// segment.
Status WalRelay::stream(walclient::PgSocket& receiver, Lsn requested_lsn, const std::stop_token& stop) {
  if (!send_prologue(receiver, requested_lsn)) return {};
  CommittedWalReader source(spec_, peers_, std::clamp(requested_lsn, options_.from_lsn, decoder_.fed_lsn()));
  while (!stop.stop_requested() && receive_status(receiver) && exchange_status(receiver, source)) {
    const Lsn start = source.position(), replayed = replayed_lsn();
    // The limit of kAheadBytes beyond the replay LSN is applied to the end of the last complete record. Otherwise a
    // record longer than kAheadBytes could never be sent in full.
    const Lsn complete_lsn = decoder_.record_end_lsn();
    const bool may_read_more =
        start < decoder_.fed_lsn() ||
        (complete_lsn < std::max(replayed, options_.consistent_lsn) + kAheadBytes && options_.may_send(complete_lsn));
    HELIUM_ASSIGN(const ByteView wal, may_read_more ? source.next() : ByteView());
    if (wal.empty()) {
      pollfd fds[] = {{receiver.fd().get(), POLLIN, 0}, {may_read_more ? source.fd() : -1, POLLIN, 0}};
      ::poll(fds, 2, static_cast<int>((replayed < start ? kStatusIntervalWhileReplaying : kRelayIdle).count()));
      continue;
    }
    HELIUM_TRY(decode_new_records(start, wal));
    const Lsn send_from = std::max(start, options_.prologue.end_lsn());
    if (send_from >= source.position()) continue;
    const auto header = wire::encode_wal_data_header(send_from, source.position(), wire::pg_time_now());
    if (!receiver.send_copy_data({header, wal.subspan(send_from - start)})) break;
  }
  return {};
}

Status WalRelay::send_prologue(walclient::PgSocket& receiver, Lsn requested_lsn) const {
  constexpr uint64_t kMessageBytes = 1 << 20;
  const ReplayPrologue& prologue = options_.prologue;
  for (Lsn at = std::max(requested_lsn, prologue.start_lsn); at < prologue.end_lsn(); at = at + kMessageBytes) {
    const uint64_t size = std::min(kMessageBytes, prologue.end_lsn() - at);
    const ByteView part = ByteView(prologue.wal).subspan(at - prologue.start_lsn, size);
    HELIUM_TRY(receiver.send_copy_data({wire::encode_wal_data_header(at, at + size, wire::pg_time_now()), part}));
  }
  return {};
}

Status WalRelay::receive_status(walclient::PgSocket& receiver) {
  while (true) {
    HELIUM_ASSIGN(const auto message, receiver.receive(Timeout(0)));
    if (!message) return {};
    if (message->type != 'd') return fail(ErrorCode::kClosed, "the walreceiver ended the stream");
    HELIUM_ASSIGN(const auto status, wire::parse_standby_message(message->payload));
    const MutexLock lock(mutex_);
    if (status) {
      state_.received_lsn = std::max(state_.received_lsn, status->written);
      state_.replayed_lsn = std::max(state_.replayed_lsn, status->applied);
    } else {
      state_.feedback.assign(message->payload.begin(), message->payload.end());
    }
  }
}

Status WalRelay::exchange_status(walclient::PgSocket& receiver, CommittedWalReader& source) {
  wire::StandbyStatus status;
  {
    const MutexLock lock(mutex_);
    state_.safekeeper_id = source.safekeeper_id();
    if (state_.safekeeper_id == 0) state_.error = source.last_error();
    status = {state_.received_lsn, state_.received_lsn, state_.replayed_lsn};
  }
  const auto now = std::chrono::steady_clock::now();
  if (now - requested_at_ <
      (status.applied < source.position() ? kStatusIntervalWhileReplaying : kStatusIntervalWhileIdle))
    return {};
  requested_at_ = now;
  source.report(status);
  return receiver.send_copy_data({wire::encode_keepalive({source.position(), true}, wire::pg_time_now())});
}

Status WalRelay::decode_new_records(Lsn start, ByteView wal) {
  const uint64_t seen = decoder_.fed_lsn() - start;
  if (seen >= wal.size()) return {};
  return visit_records(decoder_, wal.subspan(seen), options_.on_record);
}

WalRelay::State WalRelay::state() const {
  const MutexLock lock(mutex_);
  return state_;
}

Lsn WalRelay::replayed_lsn() const {
  const MutexLock lock(mutex_);
  return state_.replayed_lsn;
}

}  // namespace helium::agent
