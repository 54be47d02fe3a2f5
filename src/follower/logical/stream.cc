#include "follower/logical/stream.h"

#include <poll.h>
#include <fmt/format.h>
#include "common/wire/pgwire.h"

namespace helium::follower::logical {
namespace {

constexpr int kSlotTimeoutMs = 24 * 3600 * 1000;

// Values get the same text as in a diff::Session.
Result<SourceConnection> open_replication(const wire::SourceOptions& options) {
  HELIUM_ASSIGN(Parameters parameters, source_parameters(options));
  return SourceConnection::open(
      options,
      {{"replication", "database"},
       {"client_encoding", "UTF8"},
       {"options",
        parameters["options"] +
            " -c DateStyle=ISO,MDY -c TimeZone=UTC -c IntervalStyle=postgres -c extra_float_digits=3 -c bytea_output=hex -c lc_monetary=C -c quote_all_identifiers=off -c lock_timeout=0 -c statement_timeout=0 -c idle_in_transaction_session_timeout=60s"}});
}

}  // namespace

Result<Lsn> begin_snapshot(const wire::SourceOptions& options, const std::string& slot, SlotLifetime lifetime,
                           Session& reader) {
  HELIUM_ASSIGN(SourceConnection connection, open_replication(options));
  const std::string command =
      fmt::format("CREATE_REPLICATION_SLOT {} {} LOGICAL pgoutput EXPORT_SNAPSHOT", quote_identifier(slot),
                  lifetime == SlotLifetime::kTemporary ? "TEMPORARY" : "");
  if (PQsendQuery(connection.get(), command.c_str()) == 0) return fail(connection.last_error());
  HELIUM_ASSIGN(const PgResult result, connection.next_result(kSlotTimeoutMs));
  if (PQntuples(result.get()) != 1 || PQnfields(result.get()) < 3) return fail(connection.last_error());
  HELIUM_TRY(reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET TRANSACTION SNAPSHOT " +
                            quote_literal(PQgetvalue(result.get(), 0, 2))));
  return parse_lsn(PQgetvalue(result.get(), 0, 1));
}

Status Stream::open(const wire::SourceOptions& options, const std::string& slot, Lsn position) {
  close();
  HELIUM_ASSIGN(SourceConnection connection, open_replication(options));
  const std::string command =
      fmt::format("START_REPLICATION SLOT {} LOGICAL {} (proto_version '1', publication_names {})",
                  quote_identifier(slot), to_string(position), quote_literal(slot));
  for (int tries = 1;; ++tries) {
    if (PQsendQuery(connection.get(), command.c_str()) == 0) return fail(connection.last_error());
    const Result<PgResult> result = connection.next_result();
    if (result) break;
    // The previous connection may still have the slot.
    if (connection.sqlstate() != "55006" || tries == 20) return fail(result.error());
    HELIUM_TRY(connection.next_result());
    ::poll(nullptr, 0, 20 * tries);
  }
  const MutexLock lock(mutex_);
  connection_ = std::move(connection);
  confirmed_lsn_ = position_ = position;
  is_in_transaction_ = false;
  return {};
}

void Stream::close() {
  const MutexLock lock(mutex_);
  connection_.reset();
}

Result<Message> Stream::next() {
  MutexLock lock(mutex_);
  char* data = nullptr;
  int size = PQgetCopyData(connection_->get(), &data, /*async=*/1);
  if (size == 0) {
    HELIUM_TRY(connection_->receive(0));
    size = PQgetCopyData(connection_->get(), &data, /*async=*/1);
  }
  if (size < 0) {
    HELIUM_TRY(connection_->next_result());
    return fail(ErrorCode::kUnavailable, "the source has ended the stream");
  }
  pollfd socket{PQsocket(connection_->get()), POLLIN, 0};
  lock.unlock();
  if (size == 0) {
    ::poll(&socket, 1, 20);
    return Message();
  }
  const std::unique_ptr<char, void (*)(void*)> owner(data, PQfreemem);
  const std::string_view payload(data, size);
  if (payload[0] != 'w' || payload.size() < wire::kWalDataHeaderSize) {
    HELIUM_ASSIGN(const wire::FeedMessage other, wire::parse_feed_message(as_bytes(payload)));
    const auto* const keepalive = std::get_if<wire::Keepalive>(&other);
    if (keepalive != nullptr && !is_in_transaction_) position_ = std::max(position_, keepalive->wal_end);
    return Message();
  }
  Result<Message> message = parse_pgoutput(payload.substr(wire::kWalDataHeaderSize));
  if (message && (message->kind == Message::kBegin || message->kind == Message::kCommit)) {
    is_in_transaction_ = message->kind == Message::kBegin;
    position_ = std::max(position_, message->lsn);
  }
  return message;
}

void Stream::confirm(Lsn position) {
  const MutexLock lock(mutex_);
  confirmed_lsn_ = position;
}

void Stream::send_status() {
  const MutexLock lock(mutex_);
  if (!connection_) return;
  const Bytes status =
      wire::encode_standby_status({confirmed_lsn_, confirmed_lsn_, confirmed_lsn_, true}, wire::pg_time_now());
  PQputCopyData(connection_->get(), as_text(status).data(), static_cast<int>(status.size()));
  PQflush(connection_->get());
}

}  // namespace helium::follower::logical
