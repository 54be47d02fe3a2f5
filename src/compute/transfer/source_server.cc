// Imports from a running server. This file implements the BASE_BACKUP client, because pg_basebackup rejects servers
// newer than itself.
//
// The response consists of a row with the start position, a row per tablespace (oid, location, kB) with the data
// directory last, their tars, and a row with the end position. In 14, each tar is a separate COPY. From 15 on there is
// a single COPY whose messages start with a type letter: 'n' for a new tar, 'd' for its data, and 'p' for progress.
// Source: PostgreSQL 14 and 15, "Streaming Replication Protocol".

#include <libpq-fe.h>

#include <algorithm>

#include "common/base/ids.h"
#include "common/pg/files/data_dir.h"
#include "compute/transfer/progress.h"
#include "compute/transfer/sources.h"
#include "common/base/output.h"

namespace helium::transfer {
namespace {

using ServerConnection = std::unique_ptr<PGconn, void (*)(PGconn*)>;
using ServerResult = std::unique_ptr<PGresult, void (*)(PGresult*)>;

std::string first_line_of_error(PGconn* server) {
  const std::string_view text = PQerrorMessage(server);
  return text.empty() ? "unexpected response from the server" : std::string(text.substr(0, text.find('\n')));
}

// Error messages do not include the connection string, because it may contain a password.
Result<ServerConnection> connect_for_replication(const std::string& connection_string) {
  PQconninfoOption* parsed = PQconninfoParse(connection_string.c_str(), nullptr);
  if (!parsed)
    return fail(ErrorCode::kInvalid, "invalid connection string for --from-server",
                "Use 'host=HOST port=PORT user=USER' or a URI.");
  PQconninfoFree(parsed);
  const char* const names[] = {"connect_timeout", "keepalives_idle", "fallback_application_name",
                               "dbname",          "replication",     nullptr};
  const char* const values[] = {"30", "30", "helium import", connection_string.c_str(), "true", nullptr};
  ServerConnection server(PQconnectdbParams(names, values, 1), PQfinish);
  if (PQstatus(server.get()) == CONNECTION_OK) return server;
  return fail(ErrorCode::kUnavailable, first_line_of_error(server.get()),
              "The server must run with wal_level = replica or higher, and a 'replication' line in its pg_hba.conf "
              "must admit a role with REPLICATION.");
}

// Tries to create a temporary slot, so that the WAL still exists when the server sends it at the end of the backup. The
// slot is dropped when the connection closes.
void create_temporary_slot(PGconn* server) {
  const std::string command =
      fmt::format("CREATE_REPLICATION_SLOT helium_import_{:016x} TEMPORARY PHYSICAL RESERVE_WAL", random_u64());
  const ServerResult made(PQexec(server, command.c_str()), PQclear);
  if (PQresultStatus(made.get()) == PGRES_TUPLES_OK) return;
  print_to(stderr,
           "Could not create a replication slot ({}). The server's wal_keep_size must be large enough for "
           "the whole backup ...\n",
           first_line_of_error(server));
}

class BaseBackup {
 public:
  BaseBackup(PGconn* server, int pg_version) : server_(server), has_typed_messages_(pg_version >= 15) {}

  Status receive(ScratchCopy& copy) {
    print_to(stderr, "Waiting for the server's checkpoint ...\n");
    const char* command =
        has_typed_messages_
            ? "BASE_BACKUP (LABEL 'helium import', PROGRESS, CHECKPOINT 'fast', WAL, WAIT false, TABLESPACE_MAP)"
            : "BASE_BACKUP LABEL 'helium import' PROGRESS FAST WAL NOWAIT TABLESPACE_MAP";
    if (!PQsendQuery(server_, command)) return fail(last_error());
    HELIUM_TRY(expect(PGRES_TUPLES_OK));
    HELIUM_ASSIGN(const ServerResult tablespaces, expect(PGRES_TUPLES_OK));
    if (PQnfields(tablespaces.get()) < 3) return fail(last_error());
    std::vector<std::string> destinations;
    uint64_t bytes = 0;
    for (int row = 0; row < PQntuples(tablespaces.get()); ++row) {
      const auto oid = pg::parse_decimal(PQgetvalue(tablespaces.get(), row, 0));
      destinations.push_back(oid ? fmt::format("pg_tblspc/{}/", *oid) : "");
      bytes += std::strtoull(PQgetvalue(tablespaces.get(), row, 2), nullptr, 10) * 1024;
    }
    HELIUM_TRY(check_free_space_for(copy.path(), bytes));
    progress_.emplace("Receiving a base backup", bytes);
    for (const std::string& destination : destinations) HELIUM_TRY(receive_tar(destination, copy));
    HELIUM_TRY(expect(PGRES_TUPLES_OK));
    HELIUM_TRY(expect(PGRES_COMMAND_OK));  // The server reports checksum failures only here.
    return {};
  }

 private:
  Error last_error() const {
    return {ErrorCode::kUnavailable, "the server's base backup failed: " + first_line_of_error(server_)};
  }

  Result<ServerResult> expect(ExecStatusType status) {
    ServerResult result(PQgetResult(server_), PQclear);
    if (PQresultStatus(result.get()) != status) return fail(last_error());
    return result;
  }

  Status receive_tar(const std::string& destination, ScratchCopy& copy) {
    if (!in_copy_) {
      HELIUM_TRY(expect(PGRES_COPY_OUT));
      in_copy_ = in_tar_ = true;
      if (has_typed_messages_) HELIUM_TRY(skip_to_next_tar());
    }
    in_tar_ = true;
    const Result<bool> unpacked = unpack_tar([this] { return next_chunk(); }, destination, copy);
    if (unpacked) return skip_to_next_tar();
    // Unpacking failed. If the server has ended the COPY with an error, return that error, because it is the cause.
    if (!in_copy_) HELIUM_TRY(expect(PGRES_TUPLES_OK));
    return fail(unpacked.error());
  }

  Status skip_to_next_tar() {
    while (in_tar_) HELIUM_TRY(next_chunk());
    return {};
  }

  Result<ByteView> next_chunk() {
    while (in_tar_) {
      char* received = nullptr;
      const int size = PQgetCopyData(server_, &received, 0);
      message_.reset(received);
      if (size < -1) return fail(last_error());
      in_copy_ = size > 0;
      in_tar_ = in_copy_ && !(has_typed_messages_ && received[0] == 'n');
      if (!in_tar_ || (has_typed_messages_ && (received[0] != 'd' || size == 1))) continue;
      progress_->add(static_cast<uint64_t>(size));
      return as_bytes(std::string_view(received, static_cast<size_t>(size))).subspan(has_typed_messages_ ? 1 : 0);
    }
    return ByteView();
  }

  PGconn* const server_;
  const bool has_typed_messages_;
  bool in_copy_ = false, in_tar_ = false;
  std::unique_ptr<char, void (*)(void*)> message_{nullptr, PQfreemem};
  std::optional<Progress> progress_;
};

}  // namespace

Status copy_server(const std::string& connection_string, const CheckVersion& check_version, ScratchCopy& copy) {
  HELIUM_ASSIGN(const ServerConnection server, connect_for_replication(connection_string));
  HELIUM_ASSIGN(const int pg_version, pg::parse_version_file(std::to_string(PQserverVersion(server.get()) / 10000)));
  HELIUM_TRY(check_version(pg_version));
  create_temporary_slot(server.get());
  return BaseBackup(server.get(), pg_version).receive(copy);
}

}  // namespace helium::transfer
