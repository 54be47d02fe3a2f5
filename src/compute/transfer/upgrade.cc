#include "compute/transfer/upgrade.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/prctl.h>
#include <sys/wait.h>

#include <csignal>
#include <cstdlib>
#include <fstream>
#include <optional>
#include <set>

#include "common/io/durable_file.h"
#include "common/io/privileges.h"
#include "common/pg/admin_session.h"
#include "common/pg/files/control_file.h"
#include "compute/agent/postgres/log_tail.h"
#include "compute/transfer/export.h"
#include "compute/transfer/extension_owners.h"
#include "compute/transfer/pg_upgrade_output.h"
#include "compute/transfer/progress.h"
#include "compute/transfer/source_config.h"
#include "compute/transfer/tenant_code.h"
#include "compute/transfer/upgrade_checks.h"
#include "common/base/output.h"

namespace helium::transfer {
namespace {

namespace fs = std::filesystem;

// Nothing is synced, because an interrupted upgrade is discarded. pg_dump and the checks lock all tables of a database
// in one transaction.
constexpr const char* kUpgradeSettings =
    "\nfsync = off\nwal_init_zero = off\nautovacuum = off\njit = off\nshared_preload_libraries = ''\n"
    "max_locks_per_transaction = 1024\nmaintenance_work_mem = 128MB\n"
    "log_line_prefix = ''\nlog_checkpoints = off\nlog_min_error_statement = panic\n";

constexpr const char* kRemoveColumnVersions = R"(SET exit_on_error = on;

SET search_path = pg_catalog;

UPDATE pg_attribute
SET attoptions = (SELECT array_agg(o) FROM unnest(attoptions) o WHERE NOT starts_with(o, 'pg_attver='))
WHERE attoptions IS NOT NULL;

)";

class Upgrade {
 public:
  explicit Upgrade(const UpgradeRequest& request) : request_(request) {}

  Result<ExportedTimeline> export_source() {
    HELIUM_TRY(read_slots_and_tablespaces());
    HELIUM_TRY(make_dirs(request_.work_dir));
    HELIUM_TRY(export_timeline(request_.source, request_.work_dir / "old", never_interrupted_));
    HELIUM_TRY(check_space_for_import());
    ExportedTimeline exported{.has_checksums = has_checksums_, .warnings = warnings_};
    for (const agent::Tablespace& each : tablespaces_) exported.tablespaces[each.oid] = each.location;
    return exported;
  }

  Result<std::vector<std::string>> run(const ExportedTimeline& exported) {
    has_checksums_ = exported.has_checksums;
    warnings_ = exported.warnings;
    for (const auto& [oid, location] : exported.tablespaces) tablespaces_.push_back({oid, location});
    HELIUM_ASSIGN(old_postgres_, PostgresLauncher::open(request_.old_bin_dir));
    HELIUM_ASSIGN(new_postgres_, PostgresLauncher::open(request_.new_bin_dir));
    HELIUM_TRY(open_work_dir_and_drop_privileges());
    print_to(stderr, "Examining the databases ...\n");
    HELIUM_TRY(prepare_old_cluster());
    HELIUM_ASSIGN(Findings old_cluster, examine_old_cluster(*old_postgres_, request_.is_dry_run));
    HELIUM_TRY(accept_loss(old_cluster["unlogged"], "empties unlogged tables and sequences",
                           "Run ALTER TABLE ... SET LOGGED"));
    HELIUM_TRY(accept_loss(old_cluster["subscription"], "disables subscriptions, and may lose their progress",
                           "Drop them and create them again afterwards"));
    HELIUM_ASSIGN(const ExtensionOwners extension_owners,
                  read_extension_owners(*old_postgres_, old_cluster["database"]));
    HELIUM_TRY(block_tenant_code(*old_postgres_, old_cluster["database"]));
    HELIUM_TRY(remove_unsupported_column_versions(old_cluster["database"], old_cluster["versioned"]));
    print_to(stderr, "Initializing PostgreSQL {} ...\n", request_.new_pg_version);
    HELIUM_TRY(create_new_cluster(old_cluster));
    HELIUM_TRY(check_extensions_available(*new_postgres_, request_.new_pg_version, old_cluster));
    print_to(stderr, "Running pg_upgrade ...\n");
    HELIUM_TRY(run_pg_upgrade(old_cluster["install_user"].at(0)));
    print_to(stderr, "Checking the rows and indexes of the upgraded copy ...\n");
    HELIUM_TRY(enter("new"));
    HELIUM_TRY(unblock_tenant_code(*new_postgres_, old_cluster["database"]));
    HELIUM_TRY(restore_extension_owners(*new_postgres_, extension_owners));
    HELIUM_ASSIGN(const auto warnings, verify_new_cluster(*new_postgres_, old_cluster));
    warnings_.insert(warnings_.end(), warnings.begin(), warnings.end());
    HELIUM_TRY(make_new_cluster_self_contained());
    return warnings_;
  }

 private:
  // Returns a path below the work directory. It goes through a descriptor that all child processes inherit, because
  // PostgreSQL's user may lack access to the parent directories. It is also short enough for a Unix socket.
  std::string path_of(const std::string& name) const { return fmt::format("/proc/self/fd/{}/{}", work_.get(), name); }

  Status enter(const std::string& name) const {
    return ::chdir(path_of(name).c_str()) == 0 ? Status() : fail_errno("change to directory " + name, errno);
  }

  Status accept_loss(const std::vector<std::string>& objects, const std::string& loss, const std::string& remedy) {
    if (objects.empty()) return {};
    const std::string text = fmt::format("upgrade {}: {}", loss, list_for_note(objects, 20));
    if (!request_.accepts_losses)
      return fail(kUpgradeRefused, "an " + text, remedy + ", or accept the loss with --force ('force' in the API).");
    warnings_.push_back("An " + text);
    return {};
  }

  Status read_slots_and_tablespaces() {
    ExportReader reader(request_.source, never_interrupted_);
    HELIUM_ASSIGN(const wire::BootstrapReply bootstrap, reader.bootstrap());
    HELIUM_ASSIGN(tablespaces_, agent::tablespaces_of(bootstrap));
    HELIUM_ASSIGN(const auto control, pg::ControlFile::parse(bootstrap.control_file, request_.source.pg_version));
    has_checksums_ = control.data_checksums();
    std::set<std::string> slots;
    Bytes cursor;
    do {
      HELIUM_ASSIGN(wire::BootstrapFilesReply batch, reader.files(cursor));
      for (const wire::BootstrapPiece& piece : batch.pieces) {
        if (piece.path.starts_with("pg_replslot/")) slots.insert(fs::path(piece.path).parent_path().filename());
      }
      cursor = std::move(batch.next);
    } while (!cursor.empty());
    return accept_loss({slots.begin(), slots.end()}, "drops replication slots",
                       "Let their consumers catch up and drop the slots");
  }

  Status open_work_dir_and_drop_privileges() {
    const pid_t parent = ::getppid();
    HELIUM_ASSIGN(work_, open_file(request_.work_dir, O_RDONLY | O_DIRECTORY));
    if (::fcntl(work_.get(), F_SETFD, 0) != 0) return fail_errno("keep the work directory open", errno);
    HELIUM_ASSIGN(const std::optional<RunAs> user, choose_postgres_user());
    if (user) {
      if (::fchown(work_.get(), user->uid, user->gid) != 0) return fail_errno("change the directory's owner", errno);
      HELIUM_TRY(drop_privileges(*user));
    }
    ::prctl(PR_SET_DUMPABLE, 0);         // Hide the control plane's credentials from other processes of this user.
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);  // Set this again, because changing the user has cleared it.
    return ::getppid() == parent ? Status() : fail(ErrorCode::kCanceled, "the control plane has exited");
  }

  // The pageserver's layer files need at most as much space as the export, and are written before it is removed.
  Status check_space_for_import() const {
    uint64_t bytes = 0;
    std::error_code error;
    for (fs::recursive_directory_iterator it(".", error), end; !error && it != end; it.increment(error)) {
      if (it->is_regular_file(error)) bytes += it->file_size(error);
    }
    return check_free_space_for(".", bytes);
  }

  // Makes the cluster in the working directory usable for pg_upgrade. It has no TCP port, and its socket is in the work
  // directory, which only this user can enter.
  Status configure_cluster() const {
    HELIUM_ASSIGN(const std::string settings, read_text_file("postgresql.conf"));
    HELIUM_TRY(write_durable("postgresql.conf", as_bytes(settings + kUpgradeSettings)));
    HELIUM_TRY(add_library_settings(".", request_.library_settings));
    return write_durable("pg_hba.conf", as_bytes(std::string_view("local all all trust\n")));
  }

  // Moves the tablespaces out of the old cluster, because the new one shares their locations.
  Status prepare_old_cluster() const {
    HELIUM_TRY(enter("old"));
    if (!tablespaces_.empty() && ::rename("tablespaces", path_of("tablespaces").c_str()) != 0)
      return fail_errno("move the tablespaces", errno);
    for (const agent::Tablespace& tablespace : tablespaces_) {
      const std::string oid = std::to_string(tablespace.oid), link = "pg_tblspc/" + oid;
      if (::unlink(link.c_str()) != 0 || ::symlink(path_of("tablespaces/" + oid).c_str(), link.c_str()) != 0)
        return fail_errno("link tablespace " + oid, errno);
    }
    return configure_cluster();
  }

  // Removes the column option pg_attver from the exported copy unless the new pg_dump knows it. PostgreSQL 15.20 sets
  // that option by itself (catalog/pg_attribute.h). An earlier pg_dump writes it as SQL that every server rejects.
  // Composite values contain the version too (access/htup_details.h), and would be unreadable without the option.
  Status remove_unsupported_column_versions(const std::vector<std::string>& databases,
                                            const std::vector<std::string>& versioned_columns) const {
    HELIUM_ASSIGN(const std::string new_pg_dump, read_text_file(request_.new_bin_dir / "pg_dump"));
    if (new_pg_dump.contains("pg_attver")) return {};
    if (!versioned_columns.empty()) {
      return fail(kUpgradeRefused,
                  fmt::format("the installed release of PostgreSQL {} is too old to keep the composite values in: {}",
                              request_.new_pg_version, list_for_note(versioned_columns, 20)),
                  "Ask the server's operator to install the newest minor release, or copy the database with pg_dump.");
    }
    for (const std::string& database : databases)
      HELIUM_TRY(run_single_user(*old_postgres_, database, kRemoveColumnVersions));
    return {};
  }

  // Runs a program of the new version with its output in NAME.log in the work directory. Returns whether it succeeded.
  Result<bool> run_tool(const std::string& name, std::vector<std::string> arguments,
                        const std::string& working_dir = "") const {
    HELIUM_TRY(enter(""));
    HELIUM_ASSIGN(const Fd log, open_file(name + ".log", O_CREAT | O_TRUNC | O_WRONLY, 0600));
    arguments.insert(arguments.begin(), name);
    std::vector<std::string> environment;
    if (name == "pg_upgrade")
      environment.push_back("PGOPTIONS=" + pg::admin_session_options(request_.source.pg_version));
    HELIUM_ASSIGN(const pid_t child, new_postgres_->spawn({.argv = std::move(arguments),
                                                           .environment = std::move(environment),
                                                           .working_dir = working_dir.empty() ? "." : working_dir,
                                                           .stdout_fd = log.get(),
                                                           .stderr_fd = log.get()}));
    int status = -1;
    while (::waitpid(child, &status, 0) < 0 && errno == EINTR) continue;
    return status == 0;
  }

  // pg_upgrade requires the same superuser, data checksums and, up to version 15, the same locale in both clusters.
  Status create_new_cluster(const Findings& old_cluster) const {
    std::vector<std::string> arguments{"--pgdata=" + path_of("new"),
                                       "--no-sync",
                                       "--auth=trust",
                                       "--username=" + old_cluster.at("install_user").at(0),
                                       "--encoding=" + old_cluster.at("encoding").at(0),
                                       "--lc-collate=" + old_cluster.at("collate").at(0),
                                       "--lc-ctype=" + old_cluster.at("ctype").at(0)};
    if (has_checksums_) arguments.push_back("--data-checksums");
    if (!has_checksums_ && request_.new_pg_version >= 18) arguments.push_back("--no-data-checksums");
    HELIUM_ASSIGN(const bool is_created, run_tool("initdb", std::move(arguments)));
    if (!is_created) return fail(ErrorCode::kInternal, "initdb failed: " + agent::last_lines("initdb.log", 10));
    HELIUM_TRY(enter("new"));
    return configure_cluster();
  }

  // Returns the lists of objects that pg_upgrade has written, and the errors in the logs of its pg_restore.
  static std::string read_pg_upgrade_reports() {
    constexpr size_t kReportBytes = 4096;
    std::string reports;
    std::error_code error;
    for (fs::recursive_directory_iterator it("new/pg_upgrade_output.d", error), end; !error && it != end;
         it.increment(error)) {
      const bool is_list = it->path().extension() == ".txt";
      if (!is_list && it->path().extension() != ".log") continue;
      std::ifstream file(it->path());
      for (std::string line; reports.size() < kReportBytes && std::getline(file, line);) {
        const bool names_object = line.starts_with("pg_restore: from TOC entry");
        if (is_list || names_object || (line.contains("ERROR:  ") && !line.starts_with("ERROR:")))
          reports += line + "\n";
      }
    }
    return reports;
  }

  Status run_pg_upgrade(const std::string& superuser) const {
    // The pg_upgrade of version 15 must reach its working directory by an absolute path. It writes only scripts there.
    std::string scripts_dir = request_.new_pg_version <= 15 ? "/tmp/helium-upgrade-XXXXXX" : "";
    if (!scripts_dir.empty() && ::mkdtemp(scripts_dir.data()) == nullptr)
      return fail_errno("create a temporary directory", errno);
    std::vector<std::string> arguments{"--old-bindir=" + request_.old_bin_dir.string(),
                                       "--new-bindir=" + request_.new_bin_dir.string(),
                                       "--old-datadir=" + path_of("old"),
                                       "--new-datadir=" + path_of("new"),
                                       "--socketdir=" + path_of(""),
                                       "--username=" + superuser,
                                       "--link",
                                       "--no-sync"};
    // Restoring statistics would call the functions in the constraints of domains. ANALYZE runs afterwards anyway.
    if (request_.new_pg_version >= 18) arguments.push_back("--no-statistics");
    HELIUM_ASSIGN(const bool is_upgraded, run_tool("pg_upgrade", std::move(arguments), scripts_dir));
    if (std::error_code ignored; !scripts_dir.empty()) fs::remove_all(scripts_dir, ignored);
    if (is_upgraded) return {};
    const std::string output = agent::last_lines("pg_upgrade.log", 40), reports = read_pg_upgrade_reports();
    return fail(Error{.code = kUpgradeRefused,
                      .message = "pg_upgrade failed: " + summarize_pg_upgrade_failure(output, reports),
                      .detail = output + "\n" + reports,
                      .hint = reports.contains(kBlockedFunctionMarker)
                                  ? "Creating that object calls a function of the branch, which must not run as a "
                                    "superuser. Replace the call with its result, or drop the object for the upgrade."
                                  : "Fix that on the branch, and run the upgrade again."});
  }

  // Removes the old cluster, so that each file has one link, and moves the tablespaces into the new cluster in the form
  // that the pageserver imports (pageserver/ingest/cluster_image.h).
  Status make_new_cluster_self_contained() const {
    HELIUM_TRY(enter(""));
    std::error_code error;
    fs::remove_all("old", error);
    for (const agent::Tablespace& tablespace : tablespaces_) {
      const fs::path location = fmt::format("tablespaces/{}", tablespace.oid);
      const std::string target = fmt::format("new/pg_tblspc/{}", tablespace.oid);
      for (fs::directory_iterator it(location, error), end; !error && it != end; it.increment(error)) {
        if (it->path().filename().native().starts_with(fmt::format("PG_{}_", request_.source.pg_version)))
          fs::remove_all(it->path(), error);
      }
      if (::unlink(target.c_str()) != 0 || ::rename(location.c_str(), target.c_str()) != 0)
        return fail_errno(fmt::format("move tablespace {}", tablespace.oid), errno);
      HELIUM_TRY(write_durable(target + ".location", as_bytes(tablespace.location)));
    }
    return error ? fail_errno("remove the old cluster", error.value()) : Status();
  }

  const UpgradeRequest& request_;
  const std::atomic<bool> never_interrupted_{false};
  std::optional<PostgresLauncher> old_postgres_, new_postgres_;  // Only run() needs them.
  Fd work_;
  std::vector<agent::Tablespace> tablespaces_;
  bool has_checksums_ = false;
  std::vector<std::string> warnings_;
};

}  // namespace

Result<ExportedTimeline> export_for_upgrade(const UpgradeRequest& request) { return Upgrade(request).export_source(); }

Result<std::vector<std::string>> upgrade_export(const UpgradeRequest& request, const ExportedTimeline& exported) {
  return Upgrade(request).run(exported);
}

}  // namespace helium::transfer
