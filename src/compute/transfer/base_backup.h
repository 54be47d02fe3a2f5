// BaseBackup is a client for BASE_BACKUP. pg_basebackup cannot replace it, because it rejects servers newer than
// itself.
//
// The response consists of a row with the start position, a row per tablespace (oid, location, kB) with the data
// directory last, their tars, and a row with the end position. In 14, each tar is a separate COPY. From 15 on there is
// a single COPY whose messages start with a type letter: 'n' for a new tar, 'd' for its data, and 'p' for progress.
// The calls block, and fail with kUnavailable. Source: PostgreSQL 14 and 15, "Streaming Replication Protocol".

#pragma once

#include <libpq-fe.h>
#include "compute/transfer/backup_files.h"
#include "compute/transfer/scratch_copy.h"

namespace helium::transfer {

using ServerResult = std::unique_ptr<PGresult, void (*)(PGresult*)>;
std::string first_line_of_error(PGconn* server);

class BaseBackup {
 public:
  // `server` is a replication connection, and must outlive this object.
  explicit BaseBackup(PGconn* server) : server_(server), has_typed_messages_(PQserverVersion(server) >= 150000) {}

  struct Options {
    bool includes_wal = false;
    uint64_t bytes_per_second = 0;  // 0 means no limit.
  };
  struct Start {
    Lsn redo_lsn;
    uint64_t bytes = 0;  // An estimate.
    Locations locations;
  };
  // Waits for the server's checkpoint.
  Result<Start> start(const Options& options);

  // Calls `unpack` for each tar, with its place in the data directory. Returns the end position of the backup.
  using Unpack = std::function<Result<bool>(const ChunkReader&, const std::string& destination)>;
  Result<Lsn> receive(const Unpack& unpack, const std::function<void(uint64_t)>& on_bytes);

 private:
  Error last_error() const;
  Result<ServerResult> expect(ExecStatusType status);
  Result<Lsn> receive_position();
  Status skip_to_next_tar();
  Result<ByteView> next_chunk();

  PGconn* const server_;
  const bool has_typed_messages_;
  std::vector<std::string> destinations_;
  bool in_copy_ = false, in_tar_ = false;
  std::unique_ptr<char, void (*)(void*)> message_{nullptr, PQfreemem};
};

}  // namespace helium::transfer
