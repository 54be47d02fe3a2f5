// Writes the local files that a compute starts from. They are recreated at each start.
//
// Layout, relative to the endpoint's directory (which is the working directory):
//   pgdata/      PostgreSQL's data directory, without the blocks
//   cache/       the blocks, filled lazily by the file layer
//   kept_cache/  the cache saved between a clean stop and the next start (compute/vfs/warm_start/saved_cache.h)
// pgdata contains the directories that PostgreSQL expects, the small files from the bootstrap response, and the
// configuration. It also contains a pg_control that shows a clean shutdown at the start LSN, and a WAL segment with a
// checkpoint record that the agent builds for that LSN (the synthetic checkpoint). Nothing is synced, because the files
// are written again after a crash.
//
// Errors: kIo, kNoSpace, kInvalid if a path in the response leads outside pgdata, kCorrupt for a damaged control file.
// Threads: not thread-safe.
// Source: PostgreSQL 15 initdb.c (subdirs), xlog.c (StartupXLOG), controldata.

#pragma once

#include <atomic>
#include <chrono>
#include <filesystem>
#include <string>

#include "common/base/result.h"
#include "compute/agent/postgres/settings.h"
#include "common/io/fd.h"
#include "common/pg/files/control_file.h"
#include "common/pg/wal/wal_build.h"
#include "common/wire/page_service.h"

namespace helium::agent {

inline constexpr const char* kPgdata = "pgdata";
inline constexpr const char* kCache = "cache";
inline constexpr const char* kSavedCache = "kept_cache";

// Moves the pgdata and cache of an earlier run into `trash`, which remove_trash() empties later, and creates both as
// empty directories with mode 0700. If the disk has little free space, the old directories are deleted in place first,
// and a saved cache is shrunk as far as necessary. Returns kNoSpace, with a message for the user, if there is still too
// little space (compute/vfs/eviction/disk_space_manager.h).
Status make_empty_dirs(const std::filesystem::path& endpoint_dir);
// Moves the saved cache to the trash, or deletes it at once if the disk has little free space.
void discard_saved_cache(const std::filesystem::path& endpoint_dir);
// Removes what make_empty_dirs() moved to the trash. This may take long for a large cache. Setting `stop` interrupts
// it between two files, and the next run removes the remainder.
void remove_trash(const std::filesystem::path& endpoint_dir, const std::atomic<bool>& stop);
// Removes pgdata, cache and trash after the last run, since the next start would not use them. Files that remain after
// the timeout are removed by the next start.
void discard_local_files(const std::filesystem::path& endpoint_dir, std::chrono::milliseconds timeout);

// Returns the free space that an unprivileged user can use on the directory's file system.
Result<uint64_t> free_disk_bytes(const std::filesystem::path& dir);

// Builds the checkpoint that the compute starts from. It has the timeline's counters at the start LSN and the current
// time.
pg::SyntheticCheckpoint make_start_checkpoint(const wire::BootstrapReply& bootstrap, const PgSettings& settings,
                                              int64_t now_seconds);

// A tablespace with a location. The bootstrap response represents it as a symbolic link whose content is the LOCATION.
struct Tablespace {
  uint32_t oid = 0;
  std::string location;
  friend bool operator==(const Tablespace&, const Tablespace&) = default;
};
Result<std::vector<Tablespace>> tablespaces_of(const wire::BootstrapReply& bootstrap);
// Returns true if `text` is an absolute path that is short enough for PostgreSQL.
bool is_tablespace_location(std::string_view text);

Result<int32_t> count_replication_origins(const wire::BootstrapReply& bootstrap);

// Creates the missing subdirectories that PostgreSQL expects in `pgdata`.
Status make_data_dirs(const std::filesystem::path& pgdata, int pg_version);

struct DataDirectoryInput {
  const wire::BootstrapReply& bootstrap;
  const pg::SyntheticCheckpoint& checkpoint;
  const PgSettings& settings;
  int64_t now_seconds = 0;
};
// Fills `pgdata`, which must be empty except for tablespace links (compute/vfs/shared/tablespace_files.h). A base
// backup copies the configuration files in it, so the endpoint's real pg_hba.conf is stored next to `pgdata` instead.
Status write_data_directory(const std::filesystem::path& pgdata, const DataDirectoryInput& input);

// Writes the endpoint's real pg_hba.conf and returns it open for reading. The file trusts local connections, so it must
// not end up in a base backup.
Result<Fd> write_endpoint_hba(const std::filesystem::path& endpoint_dir, bool trusts_proxy);

// Returns true if `path` is relative and stays inside the data directory: no component is empty, "." or "..".
bool is_safe_relative_path(std::string_view path);

// Writes a scratch data directory for testing settings. It has no WAL, so postgres accepts it only until it tries to
// read WAL. `pgdata` must not exist.
Status write_trial_directory(const std::filesystem::path& pgdata, const PgSettings& settings, int pg_version);

// Writes the given pieces of WAL into segment files in `pg_wal`. The files are sparse, so only these bytes use disk
// space. Space for further WAL is reserved separately (compute/vfs/shared/wal_reserve.h).
Status write_wal_segments(const std::filesystem::path& pg_wal, const std::vector<pg::WalPiece>& pieces);

}  // namespace helium::agent
