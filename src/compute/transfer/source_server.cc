// Imports from a running server.

#include <libpq-fe.h>

#include <algorithm>

#include "common/base/ids.h"
#include "common/pg/files/data_dir.h"
#include "compute/transfer/progress.h"
#include "compute/transfer/sources.h"
#include "common/base/output.h"
#include "compute/transfer/base_backup.h"

namespace helium::transfer {
namespace {

using ServerConnection = std::unique_ptr<PGconn, void (*)(PGconn*)>;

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

}  // namespace

Status copy_server(const std::string& connection_string, const CheckVersion& check_version, ScratchCopy& copy) {
  HELIUM_ASSIGN(const ServerConnection server, connect_for_replication(connection_string));
  HELIUM_ASSIGN(const int pg_version, pg::parse_version_file(std::to_string(PQserverVersion(server.get()) / 10000)));
  HELIUM_TRY(check_version(pg_version));
  create_temporary_slot(server.get());
  print_to(stderr, "Waiting for the server's checkpoint ...\n");
  BaseBackup backup(server.get());
  HELIUM_ASSIGN(const BaseBackup::Start start, backup.start({.includes_wal = true}));
  HELIUM_TRY(check_free_space_for(copy.path(), start.bytes));
  Progress progress("Receiving a base backup", start.bytes);
  const auto unpack = [&](const ChunkReader& next, const std::string& destination) {
    return unpack_tar(next, destination, copy);
  };
  HELIUM_TRY(backup.receive(unpack, [&](uint64_t bytes) { progress.add(bytes); }));
  return {};
}

}  // namespace helium::transfer
