#include "compute/transfer/base_backup.h"

#include <fmt/format.h>
#include "common/pg/files/data_dir.h"

namespace helium::transfer {

std::string first_line_of_error(PGconn* server) {
  const std::string_view text = PQerrorMessage(server);
  return text.empty() ? "unexpected response from the server" : std::string(text.substr(0, text.find('\n')));
}

Result<BaseBackup::Start> BaseBackup::start(const Options& options) {
  std::string command = has_typed_messages_
                            ? "BASE_BACKUP (LABEL 'helium', PROGRESS, CHECKPOINT 'fast', WAIT false, TABLESPACE_MAP"
                            : "BASE_BACKUP LABEL 'helium' PROGRESS FAST NOWAIT TABLESPACE_MAP";
  const std::string separator = has_typed_messages_ ? ", " : " ";
  if (options.includes_wal) command += separator + "WAL";
  if (options.bytes_per_second != 0)
    command +=
        fmt::format("{}MAX_RATE {}", separator, std::clamp<uint64_t>(options.bytes_per_second / 1024, 32, 1 << 20));
  if (has_typed_messages_) command += ")";
  if (!PQsendQuery(server_, command.c_str())) return fail(last_error());
  Start start;
  HELIUM_ASSIGN(start.redo_lsn, receive_position());
  HELIUM_ASSIGN(const ServerResult tablespaces, expect(PGRES_TUPLES_OK));
  if (PQnfields(tablespaces.get()) < 3) return fail(last_error());
  for (int row = 0; row < PQntuples(tablespaces.get()); ++row) {
    const auto oid = pg::parse_decimal(PQgetvalue(tablespaces.get(), row, 0));
    destinations_.push_back(oid ? fmt::format("pg_tblspc/{}/", *oid) : "");
    if (oid) start.locations[*oid] = PQgetvalue(tablespaces.get(), row, 1);
    start.bytes += std::strtoull(PQgetvalue(tablespaces.get(), row, 2), nullptr, 10) * 1024;
  }
  return start;
}

Result<Lsn> BaseBackup::receive(const Unpack& unpack, const std::function<void(uint64_t)>& on_bytes) {
  const ChunkReader counted = [&] {
    Result<ByteView> chunk = next_chunk();
    if (chunk) on_bytes(chunk->size());
    return chunk;
  };
  for (const std::string& destination : destinations_) {
    if (!in_copy_) {
      HELIUM_TRY(expect(PGRES_COPY_OUT));
      in_copy_ = in_tar_ = true;
      if (has_typed_messages_) HELIUM_TRY(skip_to_next_tar());
    }
    in_tar_ = true;
    const Result<bool> unpacked = unpack(counted, destination);
    // If the server has ended the COPY with an error, return that error, because it is the cause.
    if (!unpacked && !in_copy_) HELIUM_TRY(expect(PGRES_TUPLES_OK));
    HELIUM_TRY(unpacked);
    HELIUM_TRY(skip_to_next_tar());
  }
  HELIUM_ASSIGN(const Lsn end, receive_position());
  HELIUM_TRY(expect(PGRES_COMMAND_OK));  // The server reports checksum failures only here.
  return end;
}

Error BaseBackup::last_error() const {
  return {ErrorCode::kUnavailable, "the server's base backup failed: " + first_line_of_error(server_)};
}

Result<ServerResult> BaseBackup::expect(ExecStatusType status) {
  ServerResult result(PQgetResult(server_), PQclear);
  if (PQresultStatus(result.get()) != status) return fail(last_error());
  return result;
}

Result<Lsn> BaseBackup::receive_position() {
  HELIUM_ASSIGN(const ServerResult row, expect(PGRES_TUPLES_OK));
  if (PQntuples(row.get()) != 1 || PQnfields(row.get()) < 1) return fail(last_error());
  return parse_lsn(PQgetvalue(row.get(), 0, 0));
}

Status BaseBackup::skip_to_next_tar() {
  while (in_tar_) HELIUM_TRY(next_chunk());
  return {};
}

Result<ByteView> BaseBackup::next_chunk() {
  while (in_tar_) {
    char* received = nullptr;
    const int size = PQgetCopyData(server_, &received, 0);
    message_.reset(received);
    if (size < -1) return fail(last_error());
    in_copy_ = size > 0;
    in_tar_ = in_copy_ && !(has_typed_messages_ && received[0] == 'n');
    if (!in_tar_ || (has_typed_messages_ && (received[0] != 'd' || size == 1))) continue;
    return as_bytes(std::string_view(received, static_cast<size_t>(size))).subspan(has_typed_messages_ ? 1 : 0);
  }
  return ByteView();
}

}  // namespace helium::transfer
