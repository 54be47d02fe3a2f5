// DataDirectory: writes the local files that a compute starts from, afresh at each start.
//
// Layout, relative to the endpoint's folder (which is the working directory):
//   pgdata/   PostgreSQL's data directory: all that is not blocks
//   cache/    the blocks, filled lazily by the file layer
//   kept_cache/  from a clean stop to the next start: vfs/kept_cache.h
// What stands in pgdata: the folders that PostgreSQL expects, the small files of the pageserver's answer, pg_control
// saying "shut down cleanly at X", the WAL segment with the synthetic checkpoint at X, and the configuration.
// Nothing is synced: a compute that crashes is written anew.
//
// Ownership: functions on paths. Errors: kIo, kNoSpace, kInvalid (a path in the answer that leads outside), kCorrupt
// (the control file). Threads: one.
// Source: PostgreSQL 15 initdb.c (subdirs), xlog.c (StartupXLOG), controldata.

#pragma once

#include <atomic>
#include <chrono>
#include <filesystem>
#include <string>

#include "base/result.h"
#include "compute/settings.h"
#include "io/fd.h"
#include "pg/control_file.h"
#include "pg/wal_build.h"
#include "wire/page_service.h"

namespace helium::compute {

inline constexpr const char* kPgdata = "pgdata";
inline constexpr const char* kCache = "cache";
inline constexpr const char* kKeptCache = "kept_cache";

// Moves pgdata and cache of an earlier life aside (into `trash`, which remove_trash empties at leisure) and makes
// both anew, empty, mode 0700. On a disk that has little room all of that is removed first, where it lies. kNoSpace: there is
// too little even so (vfs/disk_room.h); the message is for the user. A kept cache makes way as far as need be.
Status make_empty_folders(const std::filesystem::path& endpoint_dir);
void discard_kept_cache(const std::filesystem::path& endpoint_dir);
// Removes what make_empty_folders put aside; may take long for a large cache. `stop` ends it between two files; the
// next life goes on with it.
void remove_trash(const std::filesystem::path& endpoint_dir, const std::atomic<bool>& stop);
// After the last life: removes pgdata, cache and trash, since the next start would not use them. What is not done within
// `patience` is left to that start.
void discard_local_files(const std::filesystem::path& endpoint_dir, std::chrono::milliseconds patience);

// What a user without privileges may still write there.
Result<uint64_t> free_disk_bytes(const std::filesystem::path& folder);

// The checkpoint that the compute starts from: the timeline's counters at X as of now.
pg::SyntheticCheckpoint make_start_checkpoint(const wire::BootstrapReply& bootstrap, const PgSettings& settings,
                                              int64_t now_seconds);

// A tablespace with a location: a file of the answer whose mode says symbolic link, content LOCATION.
struct Tablespace {
  uint32_t oid = 0;
  std::string location;
  friend bool operator==(const Tablespace&, const Tablespace&) = default;
};
Result<std::vector<Tablespace>> tablespaces_of(const wire::BootstrapReply& bootstrap);
bool is_tablespace_location(std::string_view text);

Result<int32_t> count_replication_origins(const wire::BootstrapReply& bootstrap);

// Those that PostgreSQL expects in `pgdata`, as far as they are missing.
Status make_data_folders(const std::filesystem::path& pgdata, int pg_version);

struct DataDirectoryInput {
  const wire::BootstrapReply& bootstrap;
  const pg::SyntheticCheckpoint& checkpoint;
  const PgSettings& settings;
  int64_t now_seconds = 0;
};
// Fills `pgdata`, which is empty but for the links of tablespaces (vfs/tablespace_files.h).
// The configuration in it is what a base backup carries away; the endpoint's own pg_hba.conf lies beside `pgdata`.
Status write_data_directory(const std::filesystem::path& pgdata, const DataDirectoryInput& input);

// pg_hba.conf of the endpoint itself, which trusts this machine: no base backup may find it. Open for reading.
Result<Fd> write_endpoint_hba(const std::filesystem::path& endpoint_dir, bool trusts_proxy);

// A path relative to the data directory that stays inside: no empty, "." or ".." component.
bool is_safe_relative_path(std::string_view path);

// A data directory that postgres takes for its own until it looks for WAL, of which there is none: to try settings in.
// `pgdata` must not exist.
Status write_trial_directory(const std::filesystem::path& pgdata, const PgSettings& settings, int pg_version);

// Writes segment files into `pg_wal`, of which only the pieces take room: WAL has its reserve (vfs/wal_reserve.h).
Status write_wal_segments(const std::filesystem::path& pg_wal, const std::vector<pg::WalPiece>& pieces);

}  // namespace helium::compute
