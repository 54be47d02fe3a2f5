// Adapts the data directory for a read-only compute, so that PostgreSQL starts in recovery and stays there.
//
// Errors: kIo, kNoSpace, kCorrupt for a damaged control file. Threads: not thread-safe.
// Source: PostgreSQL 15 xlogrecovery.c (InitWalRecovery, CheckRecoveryConsistency), xlog.c
// (CheckRequiredParameterValues).

#pragma once

#include <filesystem>
#include <optional>
#include <set>

#include "common/base/result.h"
#include "common/pg/files/control_file.h"
#include "common/wire/page_service.h"

namespace helium::agent {

struct RecoveryStart {
  // The checkpoint in the timeline's WAL at which replay begins. As with a base backup, the pages are newer than the
  // checkpoint, and become consistent when replay reaches the compute's start LSN. If `checkpoint` is empty, replay
  // begins at a shutdown checkpoint that the agent generates, which shows no running transactions.
  struct Checkpoint {
    Lsn record_start;
    pg::Checkpoint content;
  };
  std::optional<Checkpoint> checkpoint;
  std::set<uint32_t> prepared_xids;  // Transactions that the replayed records prepare.
  // The highest values of max_connections and similar settings among the primaries whose WAL is replayed.
  pg::ServerLimits limits{};
};

// Modifies the files that write_data_directory() has written.
Status write_recovery_files(const std::filesystem::path& pgdata, const wire::BootstrapReply& bootstrap,
                            const RecoveryStart& start);

// Makes replay begin at another checkpoint and reach consistency at `consistent_lsn`. Call it after
// write_recovery_files().
Status begin_replay_with(const std::filesystem::path& pgdata, const RecoveryStart::Checkpoint& checkpoint,
                         Lsn consistent_lsn, int pg_version);

}  // namespace helium::agent
