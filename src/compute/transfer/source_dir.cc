// Imports from a directory. The directory is listed before and after the copy to detect a running server, because the
// process of a server in another container is not visible.

#include <fcntl.h>
#include <sys/stat.h>

#include "common/io/durable_file.h"
#include "common/pg/files/data_dir.h"
#include "compute/transfer/progress.h"
#include "compute/transfer/sources.h"
#include "compute/vfs/shared/process_identity.h"

namespace helium::transfer {
namespace {

namespace fs = std::filesystem;

struct DirListing {
  struct Entry {
    bool is_dir = false;
    uint64_t bytes = 0;
    int64_t modified_seconds = 0, modified_ns = 0;
    friend bool operator==(const Entry&, const Entry&) = default;
  };

  fs::path top;
  int pg_version = 0;
  std::map<std::string, Entry> entries = {};
  Locations locations = {};

  Status add_all_in(const std::string& dir) {
    // In a tablespace, list only this version's directory, because clusters of other versions may share the location.
    const std::string prefix = tablespace_of(dir) ? fmt::format("PG_{}_", pg_version) : "";
    std::error_code error;
    for (fs::directory_iterator it(top / dir, error), end; !error && it != end; it.increment(error)) {
      const std::string name = it->path().filename().string(), path = (fs::path(dir) / name).string();
      if (name.starts_with(prefix) && is_needed(path) && agent::is_safe_relative_path(path)) HELIUM_TRY(add(path));
    }
    if (error) return fail_errno(fmt::format("list '{}'", (top / dir).string()), error.value());
    return {};
  }

  // Follows only the symlinks that PostgreSQL itself creates. Other links could let the source's owner make root read
  // any file.
  Status add(const std::string& path) {
    const fs::path full_path = top / path;
    struct stat status{};
    if (::lstat(full_path.c_str(), &status) != 0)
      return fail_errno(fmt::format("stat '{}'", full_path.string()), errno);
    if (S_ISREG(status.st_mode)) {
      entries[path] = {false, static_cast<uint64_t>(status.st_size), status.st_mtim.tv_sec, status.st_mtim.tv_nsec};
      return {};
    }
    if (const auto tablespace = tablespace_of(path); tablespace && S_ISLNK(status.st_mode)) {
      std::error_code error;
      locations[*tablespace] = fs::canonical(full_path, error).string();
      if (error) return fail(missing_tablespace(*tablespace));
    } else if (!S_ISDIR(status.st_mode) && path != "pg_wal") {
      return fail(ErrorCode::kInvalid, fmt::format("'{}' is not a regular file or directory", full_path.string()),
                  "Replace it with the file or directory that it refers to.");
    }
    // A tablespace's top directory is not added to `entries`, so it is created in the temporary data directory only if
    // it has content. An empty tablespace location (such as an unmounted disk) is therefore reported as missing.
    if (!tablespace_of(path)) entries[path].is_dir = true;
    return add_all_in(path);
  }
};

Status check_no_server(const fs::path& dir) {
  const std::string lock = read_text_file(dir / "postmaster.pid").value_or("");
  const size_t from = lock.starts_with('-') ? 1 : 0;  // The pid is negative in single-user mode.
  const auto pid = static_cast<pid_t>(pg::parse_decimal(lock.substr(from, lock.find('\n') - from)).value_or(0));
  if (pid <= 0 || vfs::has_exited({static_cast<uint32_t>(pid), 0})) return {};
  return fail(ErrorCode::kInvalid,
              fmt::format("a server is running in '{}' (process {}, according to postmaster.pid)", dir.string(), pid),
              "Stop the server, or use --from-server.");
}

// Opens a file and, when run as root, checks its owner. The check uses the open descriptor, because the source's owner
// controls its symlinks and can replace a directory with one at any time.
Result<ChunkReader> read_owned_file_chunks(const fs::path& path, uid_t owner) {
  HELIUM_ASSIGN(Fd file, open_file(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK));
  struct stat status{};
  if (::fstat(file.get(), &status) != 0) return fail_errno(fmt::format("stat '{}'", path.string()), errno);
  if (::geteuid() != 0 || owner == 0 || status.st_uid == owner) return read_chunks(std::move(file), path);
  return fail(ErrorCode::kInvalid, fmt::format("'{}' has a different owner than the source directory", path.string()),
              "If the file is part of that cluster, give both the same owner.");
}

Status copy_listed(const DirListing& listing, ScratchCopy& copy) {
  struct stat top{};
  if (::stat(listing.top.c_str(), &top) != 0) return fail_errno(fmt::format("stat '{}'", listing.top.string()), errno);
  uint64_t bytes = 0;
  for (const auto& [path, entry] : listing.entries) bytes += entry.bytes;
  HELIUM_TRY(check_free_space_for(copy.path(), bytes));
  Progress progress("Copying", bytes);
  for (const auto& [path, entry] : listing.entries) {
    if (entry.is_dir) {
      HELIUM_TRY(copy.add_dir(path));
      continue;
    }
    HELIUM_ASSIGN(const ChunkReader next, read_owned_file_chunks(listing.top / path, top.st_uid));
    HELIUM_TRY(copy.add_file(path, next));
    progress.add(entry.bytes);
  }
  for (const auto& [oid, location] : listing.locations) copy.add_location(oid, location);
  return {};
}

// Reads the configuration and slot names. They are needed only for the report, so unreadable files are skipped.
void read_source_config(const fs::path& dir, ScratchCopy& copy) {
  struct stat top{};
  if (::stat(dir.c_str(), &top) != 0) return;
  for (const char* name : kConfigFiles) {
    if (const Result<ChunkReader> next = read_owned_file_chunks(dir / name, top.st_uid))
      (void)copy.add_config_file(name, *next);
  }
  std::error_code error;
  if (fs::is_symlink(dir / "pg_replslot", error)) return;
  for (fs::directory_iterator it(dir / "pg_replslot", error), end; !error && it != end; it.increment(error))
    copy.config().slots.insert(it->path().filename());
}

}  // namespace

Status copy_dir(const fs::path& dir, const CheckVersion& check_version, ScratchCopy& copy) {
  HELIUM_ASSIGN(const std::string version, read_text_file(dir / "PG_VERSION"));
  HELIUM_ASSIGN(const int pg_version, pg::parse_version_file(version));
  HELIUM_TRY(check_version(pg_version));
  HELIUM_TRY(check_no_server(dir));
  DirListing before{dir, pg_version}, after = before;
  HELIUM_TRY(before.add_all_in(""));
  HELIUM_TRY(copy_listed(before, copy));
  read_source_config(dir, copy);
  HELIUM_TRY(after.add_all_in(""));
  if (before.entries == after.entries) return {};
  return fail(ErrorCode::kInvalid, fmt::format("'{}' changed while it was copied", dir.string()),
              "Stop its server, or use --from-server.");
}

}  // namespace helium::transfer
