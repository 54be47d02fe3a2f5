// Handles auxiliary files (replication slots, logical decoding state, statistics) when a compute starts and stops. A
// start validates the files that storage returns. A clean stop writes to WAL the files that are not there yet. See
// common/pg/files/auxiliary_file.h and decision 0006.
//
// Errors: kInvalid if storage names a file that is not on the allowlist or is too large. kCorrupt if a slot's state
// file or the control file is damaged.
// Threads: not thread-safe.

#pragma once

#include <filesystem>
#include <map>
#include <vector>

#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "compute/agent/saved_state/sequences.h"
#include "common/pg/files/auxiliary_file.h"
#include "common/pg/files/control_file.h"
#include "common/wire/page_service.h"

namespace helium::agent {

// Returns the key that authenticates the timeline's auxiliary file messages in WAL.
pg::AuxiliaryKey auxiliary_key(const pg::ControlFile& control, const TimelineId& timeline);

// Returns the auxiliary files in one directory, as sorted paths relative to `pgdata`.
std::vector<std::string> auxiliary_paths_in(const std::filesystem::path& pgdata, const char* dir);

// Returns what goes into the WAL for an auxiliary file with this content, or nullopt if nothing may
// (statement_texts.h).
std::optional<Bytes> content_to_save(const std::string& path, Bytes content);

// Maps a path to its new content, or to nullopt if the file was removed. encode_file_changes() encodes such changes as
// the main data of logical message records.
using FileChanges = std::map<std::string, std::optional<Bytes>>;
std::vector<Bytes> encode_file_changes(const FileChanges& changes, const pg::AuxiliaryKey& key);

// Rejects a path under pg_replslot, pg_logical or pg_stat that a Helium compute would never have written to WAL.
Status check_auxiliary_path(const std::string& path, uint64_t size);

// The WAL that the agent appends after the shutdown checkpoint, once PostgreSQL has exited. build_shutdown_wal()
// creates records for the given sequences, for the given logical messages (passed as main data), and for each auxiliary
// file that is not in WAL yet. The WAL is empty if PostgreSQL did not shut down cleanly.
struct ShutdownWal {
  Bytes wal;
  Lsn end;
  int files = 0;
  int sequences = 0;
};
Result<ShutdownWal> build_shutdown_wal(const std::filesystem::path& pgdata, Lsn end_of_wal, int pg_version,
                                       const TimelineId& timeline, const std::vector<SequenceState>& sequences = {},
                                       const std::vector<Bytes>& messages = {});

}  // namespace helium::agent
