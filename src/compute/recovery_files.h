// What makes the data directory of a read-only compute differ from a primary's: PostgreSQL begins in recovery, and stays there.
//
// Errors: kIo, kNoSpace, kCorrupt (the control file). Threads: one.
// Source: PostgreSQL 15 xlogrecovery.c (InitWalRecovery, CheckRecoveryConsistency), xlog.c (CheckRequiredParameterValues).

#pragma once

#include <filesystem>
#include <optional>
#include <set>

#include "base/result.h"
#include "pg/control_file.h"
#include "wire/page_service.h"

namespace helium::compute {

struct RecoveryStart {
  // A checkpoint of the timeline's WAL that replay begins with. The pages are newer, as those of a base backup: they are
  // consistent from the bootstrap's position on. Without one it is the synthetic checkpoint, which says that nothing runs.
  struct Checkpoint {
    Lsn record_start;
    pg::Checkpoint content;
  };
  std::optional<Checkpoint> checkpoint;
  std::set<uint32_t> prepared_xids;  // by the records that are replayed
  pg::ServerLimits limits{};  // of the primaries whose WAL is replayed
};

// Over what write_data_directory() has written.
Status write_recovery_files(const std::filesystem::path& pgdata, const wire::BootstrapReply& bootstrap, const RecoveryStart& start);

// After write_recovery_files(): makes replay begin with another checkpoint, and end its recovery at `consistent_lsn`.
Status begin_replay_with(const std::filesystem::path& pgdata, const RecoveryStart::Checkpoint& checkpoint,
                         Lsn consistent_lsn, int pg_version);

}  // namespace helium::compute
