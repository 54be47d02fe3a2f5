// BaseCopy takes a base backup of a source and sends its files to the pageserver, without storing them. It has a thread
// and a connection of its own, and lives until the process exits. One other thread may call its methods.

#pragma once

#include <future>
#include "compute/agent/endpoint_spec.h"
#include "compute/transfer/base_backup.h"
#include "compute/transfer/sources.h"
#include "common/wire/source/import_batch.h"
#include "follower/base/exchange.h"
#include "follower/base/source_connection.h"

namespace helium::follower {

class BaseCopy {
 public:
  // `server` is a replication connection.
  BaseCopy(const agent::EndpointSpec& spec, Exchange& exchange, SourceConnection server)
      : spec_(spec), exchange_(exchange), server_(std::move(server)) {}

  // Begins the backup, and waits until storage has its timeline. Returns the position at which that begins.
  Result<Lsn> start();

  // Returns the end position of the backup, or nullopt while it runs.
  Result<std::optional<Lsn>> end_lsn() const;

  // Sends the last batch. Call it once, after end_lsn() has returned a position.
  Status finish(const wire::BackupEnd& end);

 private:
  Result<Lsn> send_files(const transfer::Locations& locations);
  Status send_member(const transfer::TarMember& member);
  Status add(const wire::ImportEntry& entry);
  Status flush();

  const agent::EndpointSpec& spec_;
  Exchange& exchange_;
  SourceConnection server_;
  transfer::BaseBackup backup_{server_.get()};
  std::string batch_;
  uint64_t batches_ = 0;
  std::future<Status> last_request_;
  std::shared_future<Result<Lsn>> outcome_;
};

}  // namespace helium::follower
