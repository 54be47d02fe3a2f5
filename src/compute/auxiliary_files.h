// Auxiliary files at the compute's ends: what the start makes of those that storage has, and what a clean stop still has
// to tell (pg/auxiliary_file.h; decision 0006).
//
// Ownership: functions on values and paths. Errors: kInvalid: storage names a file that is not on the short list, or is too
// large; kCorrupt: the state of a slot, the control file. Threads: one.

#pragma once

#include <filesystem>
#include <map>
#include <vector>

#include "base/ids.h"
#include "base/lsn.h"
#include "base/result.h"
#include "compute/sequences.h"
#include "pg/auxiliary_file.h"
#include "pg/control_file.h"
#include "wire/page_service.h"

namespace helium::compute {

pg::AuxiliaryKey auxiliary_key(const pg::ControlFile& control, const TimelineId& timeline);

// Those of one folder, ascending, relative to `pgdata`.
std::vector<std::string> auxiliary_paths_in(const std::filesystem::path& pgdata, const char* folder);

// By path: the content, or nothing for a removal. And the main data of the records that say so.
using FileChanges = std::map<std::string, std::optional<Bytes>>;
std::vector<Bytes> messages_of(const FileChanges& changes, const pg::AuxiliaryKey& key);

// Refuses paths below pg_replslot, pg_logical and pg_stat that no compute of ours has put into WAL.
Status check_auxiliary_path(const std::string& path, uint64_t size);

// After PostgreSQL has exited: a record for each of the sequences and logical messages (their main data), and for each auxiliary
// file that is not in WAL yet, as WAL that follows the shutdown checkpoint. None if the exit was not a clean one.
struct LastWal {
  Bytes wal;
  Lsn end;
  int files = 0;
  int sequences = 0;
};
Result<LastWal> build_last_wal(const std::filesystem::path& pgdata, Lsn end_of_wal, int pg_version,
                               const TimelineId& timeline, const std::vector<SequenceState>& sequences = {},
                               const std::vector<Bytes>& messages = {});

}  // namespace helium::compute
