#include "compute/transfer/export.h"

#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <sys/stat.h>

#include <algorithm>

#include "compute/agent/postgres/bootstrap_files.h"
#include "common/io/durable_file.h"
#include "common/io/privileges.h"
#include "common/pg/constants.h"
#include "common/pg/files/data_dir.h"
#include "compute/transfer/progress.h"
#include "common/base/output.h"

namespace helium::transfer {
namespace {

namespace fs = std::filesystem;

constexpr const char* kUnfinishedVersion = "PG_VERSION.unfinished";

Status write_at(const fs::path& path, ByteView bytes, uint64_t offset) {
  HELIUM_ASSIGN(const Fd file, open_file(path, O_CREAT | O_WRONLY | O_NOFOLLOW, 0600));
  Status written = pwrite_all(file, bytes, offset);
  if (!written) return fail(std::move(written).error().context(fmt::format("write '{}'", path.string())));
  return {};
}

// One fork to export. `from` is read from the pageserver and written to the files of `to`. The two differ only when an
// unlogged relation's init fork is written as its main fork.
struct ForkCopy {
  wire::RelSize from;
  pg::RelTag to;
};

// Adds the forks to `plan`. For an unlogged relation, the init fork is written as both the init and the main fork, as
// PostgreSQL does after a crash.
void plan_forks(const std::vector<wire::RelSize>& ascending, std::vector<ForkCopy>& plan) {
  for (const wire::RelSize& fork : ascending) {
    const auto as_fork = [&](pg::Fork other) {
      return pg::RelTag{fork.rel.spcnode, fork.rel.dbnode, fork.rel.relnode, other};
    };
    if (fork.rel.forknum == pg::Fork::kInit)
      plan.push_back({fork, as_fork(pg::Fork::kMain)});
    else if (std::ranges::binary_search(ascending, as_fork(pg::Fork::kInit), {}, &wire::RelSize::rel))
      continue;
    plan.push_back({fork, fork.rel});
  }
}

struct DirectoryWriter {
  ExportReader& reader;
  const fs::path& pgdata;
  const int pg_version;
  wire::BootstrapReply bootstrap;
  pg::ControlFile control;

  // Creates or replaces the links in pg_tblspc. `export_dir` is the path by which they reach the export's directory.
  Status link_tablespaces(const fs::path& export_dir) {
    HELIUM_ASSIGN(const auto tablespaces, agent::tablespaces_of(bootstrap));
    for (const agent::Tablespace& tablespace : tablespaces) {
      const std::string oid = std::to_string(tablespace.oid);
      const fs::path link = pgdata / "pg_tblspc" / oid;
      HELIUM_TRY(make_dirs(pgdata / "tablespaces" / oid));
      ::unlink(link.c_str());
      if (::symlink((export_dir / "tablespaces" / oid).c_str(), link.c_str()) != 0)
        return fail_errno("link tablespace " + oid, errno);
    }
    return {};
  }

  // Creates the directories. Tablespaces are placed inside the export, because their recorded location may belong to
  // another cluster, for example after an import.
  Status make_all_dirs() {
    HELIUM_TRY(agent::make_data_dirs(pgdata, pg_version));
    // The links are relative while the files are written, because the owner may lack access to the parent directories.
    HELIUM_TRY(link_tablespaces(".."));
    for (const std::string& dir : bootstrap.dirs) {
      if (!agent::is_safe_relative_path(dir))
        return fail(ErrorCode::kInvalid, "the pageserver sent an invalid directory path '" + dir + "'");
      HELIUM_TRY(make_dirs(pgdata / dir));
    }
    return {};
  }

  Result<std::vector<ForkCopy>> list_forks() {
    std::vector<std::string> dirs = bootstrap.dirs;
    dirs.push_back("global");
    std::vector<ForkCopy> plan;
    for (const std::string& dir : dirs) {
      const auto any_file = pg::parse_rel_path(dir + "/1");
      if (!any_file) continue;  // This is the top directory of a tablespace, not a database.
      HELIUM_ASSIGN(const wire::ListRelsReply listed, reader.list_rels(any_file->rel.spcnode, any_file->rel.dbnode));
      plan_forks(listed.rels, plan);
    }
    return plan;
  }

  Status write_blocks() {
    HELIUM_ASSIGN(const std::vector<ForkCopy> plan, list_forks());
    uint64_t blocks = 0;
    for (const ForkCopy& fork : plan) blocks += fork.from.nblocks;
    for (const wire::SlruSize& slru : bootstrap.slru_segments) blocks += slru.npages;
    HELIUM_TRY(check_free_space_for(pgdata, blocks * pg::kBlockSize));
    Progress progress("Writing", blocks * pg::kBlockSize);
    for (const ForkCopy& fork : plan) {
      const auto consume = [this, &progress, rel = fork.to](uint32_t blkno, ByteView pages) {
        progress.add(pages.size());
        const fs::path dir = pgdata / pg::database_dir(rel.spcnode, rel.dbnode, pg_version, control.catalog_version());
        return write_at(dir / pg::rel_file_name({rel, blkno / pg::kRelSegBlocks}), pages,
                        blkno % pg::kRelSegBlocks * pg::kBlockSize);
      };
      HELIUM_TRY(fork.from.nblocks == 0 ? consume(0, {})
                                        : reader.read_pages(fork.from.rel, fork.from.nblocks, consume));
    }
    for (const wire::SlruSize& slru : bootstrap.slru_segments) {
      const auto consume = [&progress, path = pgdata / pg::slru_path(slru.segment, pg_version)](uint32_t page,
                                                                                                ByteView pages) {
        progress.add(pages.size());
        return write_at(path, pages, page * pg::kBlockSize);
      };
      HELIUM_TRY(reader.read_pages(slru.segment, slru.npages, consume));
    }
    return reader.finish_pages();
  }

  // Writes the two-phase state files. Replication slots are omitted, because they would need WAL from before the
  // export.
  Result<agent::FileRequirements> write_prepared_transactions() {
    agent::BootstrapFiles files(pgdata);
    Bytes cursor;
    do {
      HELIUM_ASSIGN(wire::BootstrapFilesReply batch, reader.files(cursor));
      for (const wire::BootstrapPiece& piece : batch.pieces)
        if (piece.path.starts_with("pg_twophase/")) HELIUM_TRY(files.add(piece));
      cursor = std::move(batch.next);
    } while (!cursor.empty());
    return files.finish();
  }

  Result<agent::PgSettings> stock_settings(const agent::FileRequirements& needs) const {
    agent::SettingsInput input;
    input.pg_version = pg_version;
    input.user = {{"full_page_writes", "on"},
                  {"wal_level", control.wal_level() > 1 ? "logical" : "replica"},
                  {"max_connections", std::to_string(control.max_connections())},
                  {"max_locks_per_transaction", std::to_string(control.max_locks_per_xact())},
                  {"max_prepared_transactions", std::to_string(control.max_prepared_xacts())},
                  {"track_commit_timestamp", control.track_commit_timestamp() ? "on" : "off"}};
    input.minimums.prepared_transactions = needs.prepared_transactions;
    HELIUM_ASSIGN(input.minimums.replication_origins, agent::count_replication_origins(bootstrap));
    HELIUM_ASSIGN(agent::PgSettings settings, agent::make_settings(input));
    std::string& text = settings.postgresql_conf;
    text.replace(0, text.find("\n\n"), "# Written by 'helium timeline export', as of " + to_string(bootstrap.lsn));
    text += "\n"
            "# Keeps subscriptions from running here, where they would use the branch's slots at the publishers\n"
            "max_logical_replication_workers = 0\n";
    return settings;
  }

  // The export gets a new system identifier, so that its WAL can never be mistaken for the branch's WAL.
  Status write_control_and_wal() {
    HELIUM_ASSIGN(const agent::FileRequirements needs, write_prepared_transactions());
    HELIUM_ASSIGN(const agent::PgSettings settings, stock_settings(needs));
    pg::assign_new_identity(control);
    bootstrap.control_file = control.encode();
    bootstrap.system_identifier = control.system_identifier();
    std::erase_if(bootstrap.files, [](const wire::BootstrapFile& file) { return file.path == "PG_VERSION"; });
    const int64_t now = std::time(nullptr);
    const pg::SyntheticCheckpoint checkpoint = agent::make_start_checkpoint(bootstrap, settings, now);
    HELIUM_TRY(agent::write_data_directory(pgdata, {bootstrap, checkpoint, settings, now}));
    // PostgreSQL assumes that the segment in which it continues writing is fully allocated.
    const std::string name = pg::wal_segment_name(1, pg::wal_segment_number(Lsn(checkpoint.end_lsn.bytes() - 1)));
    HELIUM_ASSIGN(const Fd segment, open_file(pgdata / "pg_wal" / name, O_RDWR));
    if (const int error = ::posix_fallocate(segment.get(), 0, pg::kWalSegmentSize))
      return fail_errno("allocate WAL segment " + name, error);
    return {};
  }
};

// Lets the owner of the files log in as cloud_admin over the Unix socket, because that role may have no password.
Status write_access_rules(const fs::path& pgdata, const std::string& owner) {
  std::string rules = agent::make_backup_pg_hba();
  rules.replace(0, rules.find('\n'), "local all cloud_admin peer map=owner");
  HELIUM_TRY(write_durable(pgdata / "pg_hba.conf", as_bytes(rules)));
  return write_durable(pgdata / "pg_ident.conf", as_bytes(fmt::format("owner \"{}\" cloud_admin\n", owner)));
}

Result<RunAs> owner_for(const struct stat& status) {
  HELIUM_ASSIGN(const auto chosen, choose_postgres_user());
  if (chosen && status.st_uid == 0) return *chosen;
  const passwd* entry = ::getpwuid(status.st_uid);
  return RunAs{entry ? entry->pw_name : std::to_string(status.st_uid), status.st_uid,
               entry ? entry->pw_gid : status.st_gid};
}

Status fill_and_publish(const ExportSource& source, const std::string& owner, const Fd& version_file,
                        const std::atomic<bool>& interrupted) {
  const fs::path pgdata = ".";
  if (::chmod(pgdata.c_str(), 0700) != 0)
    return fail_errno(fmt::format("set the permissions of '{}'", pgdata.string()), errno);
  ExportReader reader(source, interrupted);
  HELIUM_ASSIGN(wire::BootstrapReply bootstrap, reader.bootstrap());
  HELIUM_ASSIGN(pg::ControlFile control, pg::ControlFile::parse(bootstrap.control_file, source.pg_version));
  DirectoryWriter writer{reader, pgdata, source.pg_version, std::move(bootstrap), std::move(control)};
  HELIUM_TRY(writer.make_all_dirs());
  HELIUM_TRY(writer.write_blocks());
  HELIUM_TRY(writer.write_control_and_wal());
  std::error_code error;
  const fs::path absolute_dir = fs::current_path(error);
  if (error) return fail_errno("get the path of the export directory", error.value());
  HELIUM_TRY(writer.link_tablespaces(absolute_dir));
  HELIUM_TRY(write_access_rules(pgdata, owner));
  HELIUM_TRY(pwrite_all(version_file, as_bytes(fmt::format("{}\n", source.pg_version)), 0));
  print_to(stderr, "Syncing ...\n");
  // syncfs reports every write error since its descriptor was opened, and this one was opened before the first write.
  if (::syncfs(version_file.get()) != 0) return fail_errno(fmt::format("sync '{}'", pgdata.string()), errno);
  if (::rename((pgdata / kUnfinishedVersion).c_str(), (pgdata / "PG_VERSION").c_str()) != 0)
    return fail_errno("rename PG_VERSION.unfinished to PG_VERSION", errno);
  return sync_dir(pgdata);
}

// Exports into the working directory. An absolute path is not used, because the owner may lack access to the parent
// directories or may rename them.
Status export_here(const ExportSource& source, const std::string& owner, const std::atomic<bool>& interrupted) {
  HELIUM_ASSIGN(const Fd version_file, open_file(kUnfinishedVersion, O_CREAT | O_EXCL | O_WRONLY, 0600));
  Status done = fill_and_publish(source, owner, version_file, interrupted);
  if (done) return done;
  ::unlink("PG_VERSION");
  std::error_code error;
  for (fs::directory_iterator it(".", error), end; !error && it != end; it.increment(error))
    fs::remove_all(it->path(), error);
  return done;
}

// When run as root, writes with the owner's privileges, because the directory's owner could otherwise add symlinks
// during the export and make root overwrite any file.
Result<std::string> export_as_owner(const ExportSource& source, const std::atomic<bool>& interrupted) {
  struct stat before{};
  if (::stat(".", &before) != 0) return fail_errno("stat the export directory", errno);
  HELIUM_ASSIGN(const RunAs owner, owner_for(before));
  const bool is_root = ::geteuid() == 0;
  if (is_root && (::chown(".", owner.uid, owner.gid) != 0 || ::setgroups(0, nullptr) != 0 ||
                  ::setegid(owner.gid) != 0 || ::seteuid(owner.uid) != 0))
    return fail_errno(fmt::format("switch to user '{}'", owner.name), errno);
  const Status done = export_here(source, owner.name, interrupted);
  if (is_root && (::seteuid(0) != 0 || ::setegid(::getgid()) != 0)) return fail_errno("switch back to root", errno);
  if (done) return owner.name;
  if (is_root) std::ignore = ::chown(".", before.st_uid, before.st_gid);
  return fail(done.error());
}

// Changes into the directory, which must be empty. When run as root, this function does not follow a symlink. The
// export later changes the directory's owner, and a symlink would let another user choose which directory that is.
Status enter_empty_dir(const fs::path& dir) {
  const int nofollow_flag = ::geteuid() == 0 ? O_NOFOLLOW : 0;
  const Result<Fd> opened = open_file(dir, O_RDONLY | O_DIRECTORY | nofollow_flag);
  std::error_code error;
  if (opened && ::fchdir(opened->get()) == 0 && fs::is_empty(".", error)) return {};
  if (nofollow_flag && fs::is_symlink(dir, error)) {
    return fail(ErrorCode::kExists, fmt::format("'{}' is a symbolic link", dir.string()),
                "Specify the directory itself.");
  }
  if (fs::exists(dir / kUnfinishedVersion, error)) {
    return fail(ErrorCode::kExists, fmt::format("'{}' contains an unfinished export", dir.string()),
                "Remove it, or specify another directory.");
  }
  return fail(ErrorCode::kExists, fmt::format("'{}' is not an empty directory", dir.string()),
              "Specify a new directory.");
}

}  // namespace

Result<std::string> export_timeline(const ExportSource& source, const fs::path& given_path,
                                    const std::atomic<bool>& interrupted) {
  std::error_code error;
  fs::path dir = fs::absolute(given_path, error);
  while (dir.has_relative_path() && (!dir.has_filename() || dir.filename() == ".")) dir = dir.parent_path();
  const bool is_new = ::mkdir(dir.c_str(), 0700) == 0;
  if (!is_new && errno != EEXIST) return fail_errno(fmt::format("create directory '{}'", given_path.string()), errno);
  HELIUM_TRY(enter_empty_dir(dir));
  Result<std::string> owner = export_as_owner(source, interrupted);
  if (owner) return owner;
  if (is_new) ::rmdir(dir.c_str());
  return fail(std::move(owner).error().context(fmt::format("export to '{}'", given_path.string())));
}

}  // namespace helium::transfer
