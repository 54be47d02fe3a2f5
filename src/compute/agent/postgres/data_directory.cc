#include "compute/agent/postgres/data_directory.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <set>

#include "common/base/ids.h"
#include "common/base/log.h"
#include "compute/agent/saved_state/auxiliary_files.h"
#include "common/io/durable_file.h"
#include "common/pg/files/blank_control_file.h"
#include "common/pg/constants.h"
#include "common/pg/files/origin_file.h"
#include "compute/vfs/eviction/disk_space_manager.h"
#include "compute/vfs/shared/path_map.h"

namespace helium::agent {
namespace {

namespace fs = std::filesystem;

constexpr const char* kTrash = "trash";
constexpr size_t kLocationMax = 1024;  // MAXPGPATH

// The directories that initdb creates, except base/1, which the pageserver lists like every other database.
constexpr const char* kDataDirs[] = {
    "base",
    "global",
    "pg_commit_ts",
    "pg_dynshmem",
    "pg_logical",
    "pg_logical/mappings",
    "pg_logical/snapshots",
    "pg_multixact",
    "pg_multixact/members",
    "pg_multixact/offsets",
    "pg_notify",
    "pg_replslot",
    "pg_serial",
    "pg_snapshots",
    "pg_stat",
    "pg_stat_tmp",
    "pg_subtrans",
    "pg_tblspc",
    "pg_twophase",
    "pg_wal",
    "pg_wal/archive_status",
    "pg_xact",
};

Status make_dir(const fs::path& path) {
  if (::mkdir(path.c_str(), 0700) != 0 && errno != EEXIST) {
    return fail_errno(fmt::format("create directory '{}'", path.string()), errno);
  }
  return {};
}

Status write_unsynced(const fs::path& path, ByteView content, int mode = 0600) {
  HELIUM_ASSIGN(const Fd file, open_file(path, O_CREAT | O_TRUNC | O_WRONLY, mode));
  if (Status written = pwrite_all(file, content, 0); !written) {
    return fail(std::move(written).error().context(fmt::format("write '{}'", path.string())));
  }
  return {};
}

Status move_to_trash(const fs::path& endpoint_dir, const char* name) {
  const fs::path dir = endpoint_dir / name, trash = endpoint_dir / kTrash;
  if (::access(dir.c_str(), F_OK) != 0) return {};  // This is the endpoint's first run.
  HELIUM_TRY(make_dir(trash));
  const fs::path target = trash / fmt::format("{}-{:016x}", name, random_u64());
  if (::rename(dir.c_str(), target.c_str()) != 0)
    return fail_errno(fmt::format("move '{}' to the trash directory", dir.string()), errno);
  return {};
}

// Removes a directory file by file, for as long as `should_continue` returns true.
template <typename Predicate>
void remove_while(const fs::path& dir, Predicate should_continue) {
  std::error_code error;
  for (fs::recursive_directory_iterator it(dir, error), end; !error && it != end; it.increment(error)) {
    if (!should_continue()) return;
    if (!it->is_directory(error)) ::unlink(it->path().c_str());
  }
  fs::remove_all(dir, error);
  if (error)
    log::info("could not remove the files of earlier runs", {{"folder", dir.string()}, {"error", error.message()}});
}

// Deletes the files of earlier runs in place, because a full disk has no space even for a trash directory.
template <typename Predicate>
void remove_earlier_runs(const fs::path& endpoint_dir, Predicate should_continue) {
  for (const char* name : {kTrash, kPgdata, kCache}) remove_while(endpoint_dir / name, should_continue);
}

Status recreate_dirs(const fs::path& endpoint_dir) {
  for (const char* name : {kPgdata, kCache}) {
    HELIUM_TRY(move_to_trash(endpoint_dir, name));
    HELIUM_TRY(make_dir(endpoint_dir / name));
  }
  return {};
}

Result<vfs::FreeSpace> get_free_space(const fs::path& dir) {
  struct statvfs disk{};
  if (::statvfs(dir.c_str(), &disk) != 0)
    return fail_errno(fmt::format("get the free disk space of '{}'", dir.string()), errno);
  vfs::FreeSpace free{.bytes = uint64_t{disk.f_bavail} * disk.f_frsize};
  if (disk.f_files != 0) free.files = disk.f_favail;
  return free;
}

// Frees disk space by truncating the saved cache until there is enough space to start. If truncating is not enough, it
// discards the whole saved cache, which loses the unlogged tables. It does nothing if even that would not suffice.
Status shrink_saved_cache(const fs::path& endpoint_dir) {
  constexpr uint32_t kStepSlots = 1024;
  Result<vfs::SavedCacheDir> saved = vfs::SavedCacheDir::open(endpoint_dir / kSavedCache);
  while (saved) {
    HELIUM_ASSIGN(const vfs::FreeSpace free, get_free_space(endpoint_dir));
    const uint32_t end = saved->end();
    if (vfs::may_start(free) || !vfs::may_start({free.bytes + uint64_t{end} * vfs::kBlockSize, free.files})) return {};
    if (saved->truncate_to(end - std::min(end, kStepSlots)) && saved->end() < end) continue;
    log::warn("the disk is full: discarding the saved cache, so unlogged tables will be empty",
              {{"free_bytes", free.bytes}});
    break;
  }
  discard_saved_cache(endpoint_dir);
  return {};
}

// Returns kNoSpace unless the disk has enough free bytes and inodes for a start.
Status check_free_space(const fs::path& endpoint_dir) {
  HELIUM_ASSIGN(const vfs::FreeSpace free, get_free_space(endpoint_dir));
  if (vfs::may_start(free)) return {};
  // Build an absolute path for the error message. fs::canonical() is not used, because the user that PostgreSQL runs as
  // may have no access to the parent directories.
  std::error_code path_error;
  const fs::path absolute = fs::absolute(endpoint_dir / "", path_error).lexically_normal().parent_path();
  const std::string shown = (path_error ? endpoint_dir : absolute).string();
  if (free.bytes < vfs::bytes_to_start()) {
    return fail(ErrorCode::kNoSpace,
                fmt::format("not enough disk space to start: {} MB are needed in '{}', but only "
                            "{} MB are free",
                            vfs::bytes_to_start() >> 20, shown, free.bytes >> 20),
                "Free some space on that disk.");
  }
  return fail(ErrorCode::kNoSpace,
              fmt::format("not enough inodes to start: up to {} files are needed in '{}', but "
                          "only {} inodes are free",
                          vfs::kFilesToStart, shown, free.files),
              "Remove some files from that disk.");
}

Status write_bootstrap_files(const fs::path& pgdata, const wire::BootstrapReply& bootstrap) {
  std::set<std::string> created;
  const auto make_parents = [&](std::string_view path) -> Status {
    for (size_t slash = path.find('/'); slash != std::string_view::npos; slash = path.find('/', slash + 1)) {
      if (const std::string dir(path.substr(0, slash)); created.insert(dir).second) {
        HELIUM_TRY(make_dir(pgdata / dir));
      }
    }
    return {};
  };
  for (const std::string& dir : bootstrap.dirs) {
    if (!is_safe_relative_path(dir)) {
      return fail(ErrorCode::kInvalid, fmt::format("the pageserver sent an invalid directory path '{}'", dir));
    }
    HELIUM_TRY(make_parents(dir + "/"));
  }
  for (const wire::BootstrapFile& file : bootstrap.files) {
    if (S_ISLNK(file.mode)) continue;  // This is a tablespace link, which already exists.
    if (!is_safe_relative_path(file.path)) {
      return fail(ErrorCode::kInvalid, fmt::format("the pageserver sent an invalid file path '{}'", file.path));
    }
    HELIUM_TRY(check_auxiliary_path(file.path, file.content.size()));
    HELIUM_TRY(make_parents(file.path));
    HELIUM_TRY(write_unsynced(pgdata / file.path, file.content, static_cast<int>(file.mode & 0700)));
  }
  return {};
}

Status write_configuration(const fs::path& pgdata, const PgSettings& settings) {
  HELIUM_TRY(write_unsynced(pgdata / "postgresql.conf", as_bytes(settings.postgresql_conf)));
  HELIUM_TRY(write_unsynced(pgdata / "postgresql.auto.conf", as_bytes(settings.auto_conf)));
  HELIUM_TRY(write_unsynced(pgdata / "pg_hba.conf", as_bytes(make_backup_pg_hba())));
  return write_unsynced(pgdata / "pg_ident.conf", {});
}

}  // namespace

bool is_safe_relative_path(std::string_view path) {
  if (path.empty() || path.size() > 1000 || path.find('\0') != std::string_view::npos) return false;
  while (true) {
    const size_t slash = path.find('/');
    const std::string_view part = path.substr(0, slash);
    if (part.empty() || part == "." || part == "..") return false;
    if (slash == std::string_view::npos) return true;
    path.remove_prefix(slash + 1);
  }
}

Status make_empty_dirs(const fs::path& endpoint_dir) {
  HELIUM_ASSIGN(const vfs::FreeSpace free, get_free_space(endpoint_dir));
  if (!vfs::must_clean_before_start(free)) {
    Status created = recreate_dirs(endpoint_dir);
    // A quota can cause kNoSpace although the disk has free space.
    if (created || created.error().code != ErrorCode::kNoSpace) return created;
  }
  remove_earlier_runs(endpoint_dir, [] { return true; });
  HELIUM_TRY(shrink_saved_cache(endpoint_dir));
  HELIUM_TRY(check_free_space(endpoint_dir));
  if (Status created = recreate_dirs(endpoint_dir); created || created.error().code != ErrorCode::kNoSpace)
    return created;
  remove_while(endpoint_dir / kSavedCache, [] { return true; });
  return recreate_dirs(endpoint_dir);
}

void discard_saved_cache(const fs::path& endpoint_dir) {
  const Result<vfs::FreeSpace> free = get_free_space(endpoint_dir);
  if (!free || vfs::must_clean_before_start(*free) || !move_to_trash(endpoint_dir, kSavedCache))
    remove_while(endpoint_dir / kSavedCache, [] { return true; });
}

Result<uint64_t> free_disk_bytes(const fs::path& dir) {
  HELIUM_ASSIGN(const vfs::FreeSpace free, get_free_space(dir));
  return free.bytes;
}

void discard_local_files(const fs::path& endpoint_dir, std::chrono::milliseconds timeout) {
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  remove_earlier_runs(endpoint_dir, [deadline] { return std::chrono::steady_clock::now() < deadline; });
}

void remove_trash(const fs::path& endpoint_dir, const std::atomic<bool>& stop) {
  remove_while(endpoint_dir / kTrash, [&stop] { return !stop; });
}

pg::SyntheticCheckpoint make_start_checkpoint(const wire::BootstrapReply& bootstrap, const PgSettings& settings,
                                              int64_t now_seconds) {
  pg::Checkpoint checkpoint = bootstrap.checkpoint;
  checkpoint.this_tli = 1;
  checkpoint.prev_tli = 1;
  checkpoint.full_page_writes = settings.full_page_writes;
  checkpoint.wal_level = settings.wal_level;  // Checkpoint records contain it since PostgreSQL 17.
  checkpoint.time = now_seconds;
  checkpoint.oldest_active_xid = 0;  // No transaction is running at a shutdown checkpoint.
  return pg::build_shutdown_checkpoint(bootstrap.lsn, bootstrap.prev_record_start, checkpoint,
                                       bootstrap.system_identifier, static_cast<int>(bootstrap.pg_version));
}

Result<int32_t> count_replication_origins(const wire::BootstrapReply& bootstrap) {
  const auto file = std::ranges::find(bootstrap.files, std::string_view(pg::kOriginFile), &wire::BootstrapFile::path);
  if (file == bootstrap.files.end()) return 0;
  HELIUM_ASSIGN(const auto origins, pg::decode_origin_file(file->content));
  return static_cast<int32_t>(origins.size());
}

bool is_tablespace_location(std::string_view text) {
  return text.starts_with('/') && text.size() < kLocationMax && !text.contains('\0');
}

Result<std::vector<Tablespace>> tablespaces_of(const wire::BootstrapReply& bootstrap) {
  std::vector<Tablespace> tablespaces;
  for (const wire::BootstrapFile& file : bootstrap.files) {
    if (!S_ISLNK(file.mode)) continue;
    const vfs::MappedPath path = vfs::map_path(file.path.c_str());
    const std::string location(reinterpret_cast<const char*>(file.content.data()), file.content.size());
    if (path.kind != vfs::PathKind::kTablespaceLink || !is_tablespace_location(location)) {
      return fail(ErrorCode::kInvalid,
                  fmt::format("the pageserver sent an invalid tablespace link '{}' to '{}'", file.path, location));
    }
    tablespaces.push_back({path.spcnode, location});
  }
  return tablespaces;
}

Status write_wal_segments(const fs::path& pg_wal, const std::vector<pg::WalPiece>& pieces) {
  Fd file;
  uint64_t segno = UINT64_MAX;
  for (const pg::WalPiece& piece : pieces) {
    if (pg::wal_segment_number(piece.lsn) != segno) {
      segno = pg::wal_segment_number(piece.lsn);
      const fs::path path = pg_wal / pg::wal_segment_name(1, segno);
      HELIUM_ASSIGN(file, open_file(path, O_CREAT | O_TRUNC | O_WRONLY, 0600));
      if (::ftruncate(file.get(), pg::kWalSegmentSize) != 0) {
        return fail_errno(fmt::format("set the size of '{}'", path.string()), errno);
      }
    }
    HELIUM_TRY(pwrite_all(file, piece.bytes, pg::wal_segment_offset(piece.lsn)));
  }
  return {};
}

Status make_data_dirs(const fs::path& pgdata, int pg_version) {
  for (const char* dir : kDataDirs) HELIUM_TRY(make_dir(pgdata / dir));
  return pg_version >= 17 ? make_dir(pgdata / "pg_wal" / "summaries") : Status();
}

Status write_data_directory(const fs::path& pgdata, const DataDirectoryInput& input) {
  HELIUM_TRY(make_data_dirs(pgdata, static_cast<int>(input.bootstrap.pg_version)));
  HELIUM_TRY(write_bootstrap_files(pgdata, input.bootstrap));

  HELIUM_ASSIGN(pg::ControlFile control,
                pg::ControlFile::parse(input.bootstrap.control_file, static_cast<int>(input.bootstrap.pg_version)));
  control.set_system_identifier(input.bootstrap.system_identifier);
  control.set_shutdown_checkpoint(input.checkpoint.record_start, input.checkpoint.checkpoint, input.now_seconds);
  HELIUM_TRY(write_unsynced(pgdata / "global" / "pg_control", control.encode()));

  HELIUM_TRY(write_wal_segments(
      pgdata / "pg_wal",
      pg::build_sparse_pieces(input.bootstrap.lsn, input.checkpoint.wal, input.bootstrap.system_identifier,
                              static_cast<int>(input.bootstrap.pg_version))));

  return write_configuration(pgdata, input.settings);
}

Status write_trial_directory(const fs::path& pgdata, const PgSettings& settings, int pg_version) {
  HELIUM_TRY(make_dir(pgdata));
  for (const char* dir : kDataDirs) HELIUM_TRY(make_dir(pgdata / dir));
  HELIUM_ASSIGN(const Bytes control_file, pg::blank_control_file(pg_version));
  HELIUM_TRY(write_unsynced(pgdata / "global" / "pg_control", control_file));
  HELIUM_TRY(write_unsynced(pgdata / "PG_VERSION", as_bytes(fmt::format("{}\n", pg_version))));
  return write_configuration(pgdata, settings);
}

Result<Fd> write_endpoint_hba(const fs::path& endpoint_dir, bool trusts_proxy) {
  const fs::path path = endpoint_dir / "pg_hba.conf";
  HELIUM_TRY(write_unsynced(path, as_bytes((trusts_proxy ? "" : make_pg_hba()) + make_socket_hba(trusts_proxy))));
  return open_file(path, O_RDONLY);
}

}  // namespace helium::agent
