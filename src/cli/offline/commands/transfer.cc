// Implements `helium timeline import` and `export`. The program helium_transfer processes the files.
//
// An import may take hours, so it does not hold the cluster lock, and it is recorded in control.db only at the end.
// Until then, its only record is the cluster's directory imports/TENANT-TIMELINE, which the command keeps locked.

#include <fcntl.h>
#include <sys/wait.h>

#include <atomic>
#include <csignal>
#include <thread>

#include "cli/offline/commands/commands.h"
#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "common/state/shard_routes.h"
#include "common/process/environment.h"
#include "common/process/spawn.h"
#include "common/state/notice.h"
#include "common/state/postgres_builds.h"
#include "control/clients/imports.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/store/documents.h"
#include "control/store/endpoint_records.h"
#include "control/store/etcd/replica.h"
#include "node/endpoints/launcher.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/catalog.h"

namespace helium::cli {
namespace {

namespace fs = std::filesystem;
using clients::ImportDir;

constexpr const char* kTransferProgram = "helium_transfer";
constexpr auto kImportPoll = std::chrono::milliseconds(50);

struct ImportOptions {
  std::string tenant_id;
  std::string branch_name = "imported";
  // The source of the import: `from` is the path of a data directory or base backup, and `from_server` is the
  // connection string of a running server. Exactly one of them is set.
  std::string from, from_server;
};

struct ExportOptions {
  std::string tenant_id;
  std::string branch_name;  // Empty for the default branch.
  clients::PointInTime moment;
  std::string to;
};

std::atomic<bool> import_interrupted{false};

// These commands use both the files of this machine and the leader's locks.
Status check_is_leader(const state::Cluster& cluster, const char* command) {
  if (!state::etcd::is_follower(cluster.dir())) return {};
  return fail(ErrorCode::kUnavailable, fmt::format("'helium {}' works only on the leader's machine", command),
              "'helium node list' shows the leader.");
}

Result<ImportDir> begin_import(state::Cluster& cluster, const ImportOptions& options) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, options.tenant_id));
  HELIUM_TRY(clients::check_new_branch_name(*tenant, options.branch_name));
  // Check that the tenant is attached.
  HELIUM_TRY(clients::call_pageserver(cluster.config, "GET", clients::tenant_path(tenant->id) + "/config"));
  return clients::create_import_dir(cluster, {tenant->id, random_id<TimelineId>()});
}

Status sleep_unless_interrupted() {
  std::this_thread::sleep_for(kImportPoll);
  if (import_interrupted) return fail(ErrorCode::kCanceled, "the import was interrupted");
  return {};
}

// Copies the PostgreSQL cluster that is being imported into `dir`, and prepares the copy for the pageserver. The first
// line of the returned text lists the cluster's roles and databases, and the other lines are a report for the user.
Result<std::string> stage_import(const state::Cluster& cluster, const ImportDir& dir, const ImportOptions& options) {
  HELIUM_ASSIGN(const fs::path program, state::sibling_program(kTransferProgram));
  HELIUM_ASSIGN(const Fd report, open_file(dir.path / "report", O_CREAT | O_WRONLY));
  state::select_all_postgres(cluster);  // The version of the source is not known yet.
  const std::string source = options.from + options.from_server, pgdata = (dir.path / "pgdata").string();
  const process::SpawnOptions command{
      .argv = {program.string(), "stage", options.from.empty() ? "server" : "path", source, pgdata,
               cluster.config.pg_distrib_dir, state::postgres_records_dir(cluster)},
      // libpq needs these to log in to the source.
      .environment = options.from.empty() ? process::restricted_environment({"PG", "KRB5", "HOME"})
                                          : process::restricted_environment(),
      .stdout_fd = report.get(),
      .die_with_parent = true};
  HELIUM_ASSIGN(const wire::ComputeUnits units, control::temporary_units(cluster, dir.id.tenant));
  HELIUM_ASSIGN(const pid_t child, node::spawn_transfer(cluster, units, command));
  int status = -1;
  while (::waitpid(child, &status, WNOHANG) == 0)
    if (!sleep_unless_interrupted()) ::kill(child, SIGKILL);
  HELIUM_TRY(sleep_unless_interrupted());
  HELIUM_ASSIGN(std::string text, read_text_file(dir.path / "report"));
  if (status == 0) return text;
  return fail(ErrorCode::kInvalid,
              text.empty() ? fmt::format("{} was killed or ran out of disk space", kTransferProgram) : text);
}

Status run_import(state::Cluster& cluster, const ImportDir& dir, const ImportOptions& options) {
  HELIUM_ASSIGN(const std::string staged, stage_import(cluster, dir, options));
  HELIUM_TRY(clients::store_import(
      cluster.config, dir, [] { return import_interrupted.load(); },
      [](const std::string& text) { print_progress("{} ...", text); }));
  // The report quotes the source's names, which may have any encoding.
  const std::string report = parse_json(json_text(staged));
  return HELIUM_CALL(ApiClient(), register_import, {options.tenant_id, options.branch_name}, dir.id.tenant,
                     dir.id.timeline, report);
}

void clean_up_import(state::Cluster& cluster, const ImportDir& dir) {
  const state::WaitNotice notice("the copy of the source to be removed");
  const Status removed = clients::remove_import(cluster, dir.id, dir.path);
  if (removed) return;
  print_progress("Could not clean up import {} ({}). The next import or 'helium start' will retry ...",
                 to_string(dir.id.timeline), removed.error().full_text());
}

Status import_timeline(const ImportOptions& options) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_TRY(check_is_leader(cluster, "timeline import"));
  HELIUM_TRY(call_control_daemon("GET", "/status", "", IfStopped::kStart));  // The last step needs it.
  clean_up_abandoned_imports(cluster);
  HELIUM_ASSIGN(const ImportDir dir, begin_import(cluster, options));
  for (const int number : {SIGINT, SIGTERM}) {
    std::signal(number, [](int caught) {
      import_interrupted = true;
      std::signal(caught, SIG_DFL);  // A second signal exits without waiting for the cleanup.
    });
  }
  Status done = run_import(cluster, dir, options);
  clean_up_import(cluster, dir);
  return done;
}

// Execs helium_transfer, so it returns only on failure.
Status export_timeline(const ExportOptions& options) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_TRY(check_is_leader(cluster, "timeline export"));
  const state::ClusterConfig& config = cluster.config;
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, options.tenant_id));
  HELIUM_ASSIGN(const state::TimelineConfig* branch,
                clients::find_branch(*tenant, control::branch_name_or_default(*tenant, options.branch_name)));
  HELIUM_ASSIGN(const clients::LeasedPoint point,
                clients::lease_point_in_time(config, tenant->id, *branch, options.moment));
  const state::PageserverConfig pageserver = config.pageserver_of(tenant->id);
  HELIUM_ASSIGN(const control::Catalog catalog, control::load_catalog(cluster, branch->id));
  return state::exec_sibling_program(
      kTransferProgram, {catalog.adoption.is_needed_at(point.lsn.bytes()) ? "export-source" : "export", options.to,
                         state::shard_routes_field(config, tenant->id, state::RouteAddresses::kDirect).dump(),
                         to_string(config.http_address(pageserver)), to_string(tenant->id), to_string(point.timeline),
                         std::to_string(branch->pg_version), to_string(point.lsn), to_string(point.renewal_lsn),
                         state::credentials_file(cluster, auth::kControlCredentialsName).string()});
}

}  // namespace

void clean_up_abandoned_imports(state::Cluster& cluster) {
  std::vector<ImportDir> abandoned;
  std::error_code error;
  for (fs::directory_iterator it(clients::imports_dir(cluster), error), end; !error && it != end; it.increment(error)) {
    const Result<state::ClusterLock> lock = cluster.take_lock();
    if (!lock) return;
    if (Result<ImportDir> dir = clients::lock_import(it->path())) abandoned.push_back(std::move(*dir));
  }
  for (const ImportDir& dir : abandoned) clean_up_import(cluster, dir);
}

void add_transfer_commands(CommandLine& line) {
  static ImportOptions in;
  static ExportOptions out;
  const Command group = line["timeline"];
  add_command(group, "import",
              "Import an existing PostgreSQL cluster as a new branch. See docs/guides/import-export.md.",
              [] { return import_timeline(in); })
      .nonempty("--from", in.from,
                "Path of the source: the data directory of a stopped server, or a base backup (its directory or its "
                "base.tar).")
      .nonempty("--from-server", in.from_server,
                "Connection string of a running server to import: 'host=HOST port=PORT user=USER', or a URI.")
      .excludes("--from")
      .option("--branch-name,--branch", in.branch_name, "Name of the new branch.", kShowsDefault)
      .project(in.tenant_id)
      .after_parsing([] {
        if (in.from.empty() && in.from_server.empty()) throw CLI::RequiredError("--from or --from-server");
      });
  add_command(group, "export", "Export a branch as a data directory for plain PostgreSQL.",
              [] { return export_timeline(out); })
      .nonempty("--to", out.to, "Directory to write to. It must be empty or not exist yet.", kRequired)
      .nonempty("--branch-name,--branch", out.branch_name, "Name of the branch to export. Default: the default branch.")
      .point_in_time(out.moment)
      .project(out.tenant_id);
}

}  // namespace helium::cli
