#include "compute/agent/wal/committed_wal_reader.h"

#include <fmt/format.h>

#include <algorithm>

namespace helium::agent {
namespace {

constexpr Timeout kSourceTimeout{2000};
// The timeout that replaces kSourceTimeout when a safekeeper has more WAL but sends nothing. It is longer because the
// safekeeper may first have to download that WAL from the object store.
constexpr Timeout kDownloadTimeout{30'000};
constexpr Timeout kSourceRetry{200};

}  // namespace

// Connects to the reachable safekeeper whose last failure is the oldest.
Status CommittedWalReader::connect() {
  const std::vector<Peers::Safekeeper> responding = peers_.wal_service().responding;
  const auto best =
      std::ranges::min_element(responding, {}, [this](const auto& each) { return failures_[each.id].at; });
  if (best == responding.end() || Clock::now() - failures_[best->id].at < kSourceRetry) return {};
  source_ = *best;
  HELIUM_ASSIGN(walclient::PgSocket socket,
                walclient::connect_wal_service(source_.wal, spec_.timeline, kSourceTimeout, spec_.name));
  set_send_timeout(socket.fd(), kSourceTimeout);
  HELIUM_TRY(walclient::start_copy(socket, "START_REPLICATION " + to_string(position_), kSourceTimeout));
  socket_.emplace(std::move(socket));
  progress_at_ = Clock::now();
  return {};
}

Status CommittedWalReader::check_stalled() {
  const Peers::WalService service = peers_.wal_service();
  if (service.commit_lsn <= position_) progress_at_ = Clock::now();
  const auto source = std::ranges::find(service.responding, source_.id, &Peers::Safekeeper::id);
  const bool has_more = source != service.responding.end() && source->commit_lsn > position_;
  if (Clock::now() - progress_at_ < (has_more ? kDownloadTimeout : kSourceTimeout)) return {};
  return fail(ErrorCode::kTimeout, "timed out waiting for committed WAL");
}

Result<ByteView> CommittedWalReader::receive() {
  if (!socket_) HELIUM_TRY(connect());
  while (socket_) {
    HELIUM_ASSIGN(const auto message, socket_->receive(Timeout(0)));
    if (!message) {
      HELIUM_TRY(check_stalled());
      break;
    }
    if (message->type == 'E') return fail(walclient::to_error(message->payload));
    if (message->type != 'd') return fail(ErrorCode::kClosed, "the safekeeper ended the stream");
    HELIUM_ASSIGN(const wire::FeedMessage content, wire::parse_feed_message(message->payload));
    const auto* wal = std::get_if<wire::WalData>(&content);
    if (wal == nullptr) continue;
    if (wal->start != position_) {
      return fail(ErrorCode::kCorrupt,
                  fmt::format("received WAL at {}, but expected {}", to_string(wal->start), to_string(position_)));
    }
    peers_.advance_commit_lsn(wal->wal_end);
    position_ = position_ + wal->bytes.size();
    progress_at_ = Clock::now();
    return wal->bytes;
  }
  return ByteView();
}

Result<ByteView> CommittedWalReader::next() {
  const Result<ByteView> wal = receive();
  if (wal) return wal;
  socket_.reset();
  const Error& error = wal.error();
  last_error_ = fmt::format("safekeeper {} at {}: {}", source_.id, to_string(source_.wal),
                            error.message.empty() ? "the connection was closed" : error.full_text());
  // Report that the WAL has expired (kLsnTooOld) only when the same safekeeper returns that error twice in a row.
  // connect() rotates through the safekeepers, so by then all the other reachable ones have been tried too.
  const Failure before = std::exchange(failures_[source_.id], {Clock::now(), error.code});
  if (error.code == ErrorCode::kLsnTooOld && before.code == error.code) return wal;
  return ByteView();
}

void CommittedWalReader::report(const wire::StandbyStatus& status) {
  if (socket_ && !socket_->send_copy_data({wire::encode_standby_status(status, wire::pg_time_now())}))
    socket_->shutdown();
}

Status visit_records(pg::WalStreamDecoder& decoder, ByteView wal, const RecordVisitor& visit) {
  decoder.feed(wal);
  while (true) {
    HELIUM_ASSIGN(const auto record, decoder.next());
    if (!record) return {};
    HELIUM_TRY(visit(*record));
  }
}

}  // namespace helium::agent
