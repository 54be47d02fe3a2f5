#include "control/core/upgrade/upgrade.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <thread>

#include "common/base/failpoint.h"
#include "common/base/log.h"
#include "common/base/text/json.h"
#include "common/io/durable_file.h"
#include "common/process/spawn.h"
#include "control/clients/branch_point.h"
#include "control/clients/imports.h"
#include "control/clients/now.h"
#include "control/clients/storage_api.h"
#include "control/core/endpoints/library_settings.h"
#include "control/core/endpoints/wake.h"
#include "control/core/operations/operation_store.h"
#include "control/core/upgrade/upgrade_rules.h"
#include "control/store/documents.h"
#include "common/state/endpoint.h"
#include "control/store/endpoint_records.h"
#include "common/state/postgres_builds.h"
#include "node/daemons/disk_reserve.h"
#include "node/endpoints/launcher.h"

namespace helium::control {
namespace {

namespace fs = std::filesystem;

constexpr Timeout kUpgradePollInterval{100};

Status change_operation(state::Cluster& cluster, const Operation& operation,
                        const std::function<void(Operation&, state::ClusterConfig&)>& change) {
  return cluster.update(operation.tenant, [&](state::ClusterConfig& config) -> Status {
    HELIUM_ASSIGN(Operation stored, load_operation(cluster, operation.id));
    change(stored, config);
    stored.updated_at = state::unix_millis();
    stage_operation(cluster, stored);
    return {};
  });
}

// Errors are ignored, because the upgrade does not depend on its progress being stored.
void store_progress(state::Cluster& cluster, const Operation& operation, const std::string& text) {
  (void)change_operation(cluster, operation, [&](Operation& stored, state::ClusterConfig&) { stored.progress = text; });
  hit_failpoint(Failpoint::kUpgradeDiesAt, text.substr(0, text.find_first_of(" :")));
}

// Returns the last complete line that the file has gained after `offset`, or an empty string. Advances `offset`.
std::string read_new_line(const Fd& file, uint64_t& offset) {
  std::string text(4096, '\0');
  const ssize_t length = ::pread(file.get(), text.data(), text.size(), static_cast<off_t>(offset));
  text.resize(static_cast<size_t>(std::max<ssize_t>(length, 0)));
  const size_t end = text.rfind('\n');
  if (end == text.npos) return "";
  offset += end + 1;
  text.resize(end);
  text.erase(0, text.rfind('\n') + 1);
  return text.ends_with(" ...") ? text.substr(0, text.size() - 4) : "";  // Other lines are log lines.
}

// Runs `helium_transfer upgrade`, which leaves the upgraded cluster in DIR/work/new. Returns its warnings.
Result<std::vector<std::string>> run_transfer(state::Cluster& cluster, const Operation& operation, const fs::path& dir,
                                              const nlohmann::json& library_settings,
                                              std::vector<std::string> arguments) {
  HELIUM_ASSIGN(const fs::path program, state::sibling_program("helium_transfer"));
  arguments.insert(arguments.begin(), {program.string(), "upgrade", (dir / "work").string()});
  HELIUM_ASSIGN(const Fd input, open_file(dir / "job", O_CREAT | O_TRUNC | O_RDWR, 0600));
  HELIUM_TRY(pwrite_all(input, as_bytes(json_text(library_settings)), 0));
  HELIUM_ASSIGN(const Fd report, open_file(dir / "report", O_CREAT | O_TRUNC | O_WRONLY, 0600));
  HELIUM_ASSIGN(const Fd progress, open_file(dir / "progress", O_CREAT | O_TRUNC | O_RDWR, 0600));
  HELIUM_ASSIGN(const pid_t child, node::spawn_transfer(cluster, temporary_units(cluster, operation.tenant),
                                                        {.argv = std::move(arguments),
                                                         .stdin_fd = input.get(),
                                                         .stdout_fd = report.get(),
                                                         .stderr_fd = progress.get(),
                                                         .close_other_fds = true,
                                                         .die_with_parent = true,
                                                         .unblock_signals = true,
                                                         .default_sigpipe = true}));
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::hours(24);
  int status = -1;
  for (uint64_t offset = 0; ::waitpid(child, &status, WNOHANG) == 0;
       std::this_thread::sleep_for(kUpgradePollInterval)) {
    if (const std::string line = read_new_line(progress, offset); !line.empty())
      store_progress(cluster, operation, line);
    // The upgrade runs a tenant's index expressions, which could loop or write without end.
    if (std::error_code ignored; std::chrono::steady_clock::now() > deadline ||
                                 fs::space(dir, ignored).available < node::disk_reserve_at(cluster, dir))
      ::kill(child, SIGKILL);
  }
  HELIUM_ASSIGN(const std::string text, read_text_file(dir / "report"));
  try {
    const nlohmann::json result = parse_json(text);
    if (status == 0) return result.at("warnings").get<std::vector<std::string>>();
    return fail(Error{.code = result.at("is_public") ? kNotAllowed : ErrorCode(result.at("code").get<int>()),
                      .message = result.at("message").get<std::string>(),
                      .detail = result.at("detail").get<std::string>(),
                      .hint = result.at("hint").get<std::string>()});
  } catch (const nlohmann::json::exception&) {
    return fail(kTemporarilyUnavailable, "the upgrade's process was killed, or ran out of time or disk space",
                "Run the upgrade again.");
  }
}

std::string describe_upgrade_step(const Operation& operation) {
  switch (operation.steps.at(operation.next_step).kind) {
    case StepKind::kStopEndpoints: return "Stopping the branch's endpoints";
    case StepKind::kUpgrade: return "Exporting the branch";
    case StepKind::kStart: return "Starting the new version";
    case StepKind::kRemoveEndpoints: return "Switching the branch to the new version";
    default: return "";
  }
}

}  // namespace

bool signal_servers_in(const fs::path& dir) {
  std::error_code error, ignored;
  const std::string prefix = fs::weakly_canonical(dir, ignored).string() + "/";
  if (prefix.size() == 1) return false;
  bool has_servers = false;
  for (fs::directory_iterator it("/proc", error), end; !error && it != end; it.increment(error)) {
    const pid_t pid = std::atoi(it->path().filename().c_str());
    if (pid > 0 && fs::read_symlink(it->path() / "cwd", ignored).native().starts_with(prefix) &&
        fs::read_symlink(it->path() / "exe", ignored).filename() == "postgres")
      has_servers |= ::kill(pid, SIGQUIT) == 0;
  }
  return has_servers;
}

Status check_upgrade_programs(const state::Cluster& cluster, int pg_version) {
  // Record the build now. Once the new timeline exists, the record of a former project would count as being in use.
  const Result<fs::path> bin_dir = state::select_postgres(cluster, pg_version);
  if (!bin_dir)
    return fail(kInvalidRequest, fmt::format("PostgreSQL {} is not installed on this server", pg_version),
                "The server's operator can install other versions.");
  for (const char* name : {"pg_upgrade", "initdb", "pg_ctl", "pg_dump", "pg_dumpall", "pg_restore", "psql"}) {
    if (::access((*bin_dir / name).c_str(), X_OK) == 0) continue;
    return fail(kInvalidRequest, fmt::format("PostgreSQL {} is installed without the program {}", pg_version, name),
                "The server's operator must install it.");
  }
  // pg_upgrade runs the output of pg_dumpall in psql, where a name with a line break could start a program. The
  // releases that prevent this have the option --restrict-key (CVE-2025-8714 and CVE-2025-8715).
  if (pg_version >= 18) return {};
  HELIUM_ASSIGN(const std::string pg_dumpall, read_text_file(*bin_dir / "pg_dumpall"));
  if (pg_dumpall.contains("restrict-key")) return {};
  return fail(kInvalidRequest,
              fmt::format("the installed release of PostgreSQL {} is too old for a safe upgrade", pg_version),
              "The server's operator must install at least 15.14, 16.10 or 17.6.");
}

Status begin_upgrade_step(state::Cluster& cluster, const Operation& operation) {
  HELIUM_ASSIGN(const UpgradeOptions options, decode_upgrade_options(find_upgrade_step(operation)->input));
  if (options.process_id != upgrade_process_id())
    return fail(kTemporarilyUnavailable, "the upgrade was interrupted, and the branch is unchanged",
                "Run the upgrade again.");
  if (const std::string text = describe_upgrade_step(operation); !text.empty())
    store_progress(cluster, operation, text);
  return {};
}

Result<Lsn> build_upgraded_timeline(state::Cluster& cluster, const Operation& operation) {
  const Step& step = *find_upgrade_step(operation);
  HELIUM_ASSIGN(const UpgradeOptions options, decode_upgrade_options(step.input));
  const state::ClusterConfig config = cluster.config;  // A copy, because storing the progress reloads the cluster.
  const TenantTimelineId id{operation.tenant, step.timeline};
  const state::TimelineConfig* source = config.find_timeline({id.tenant, step.other});
  if (source == nullptr) return fail(kObjectNotFound, "the operation's branch or project no longer exists");
  HELIUM_ASSIGN(const fs::path old_programs, state::select_postgres(cluster, source->pg_version));
  HELIUM_ASSIGN(const fs::path new_programs, state::select_postgres(cluster, options.pg_version));
  HELIUM_ASSIGN(const Lsn end_lsn, clients::resolve_now(config, id.tenant, *source));
  HELIUM_TRY(clients::wait_for_ingest_with_progress(config, {id.tenant, source->id}, source->branch_name, end_lsn));
  HELIUM_ASSIGN(const clients::LeasedPoint point, clients::lease_point_in_time(config, id.tenant, *source, {}));

  HELIUM_ASSIGN(const auto library_settings, load_library_settings(cluster, {id.tenant, source->id}));
  HELIUM_ASSIGN(const clients::ImportDir dir, clients::create_import_dir(cluster, id));
  const state::PageserverConfig pageserver = config.pageserver_of(id.tenant);
  const char* mode = options.is_dry_run ? "dry-run" : options.is_forced ? "forced" : "strict";
  HELIUM_ASSIGN(const std::vector<std::string> warnings,
                run_transfer(cluster, operation, dir.path, library_settings,
                             {to_string(config.direct_address(pageserver)), to_string(config.http_address(pageserver)),
                              to_string(id.tenant), to_string(point.timeline), std::to_string(source->pg_version),
                              to_string(point.lsn), to_string(point.renewal_lsn),
                              state::credentials_file(cluster, auth::kControlCredentialsName).string(),
                              old_programs.string(), new_programs.string(), std::to_string(options.pg_version), mode}));
  if (::rename((dir.path / "work/new").c_str(), (dir.path / "pgdata").c_str()) != 0)
    return fail_errno("move the upgraded copy", errno);
  store_progress(cluster, operation, "Importing the upgraded copy");
  HELIUM_TRY(clients::store_import(
      config, dir, [] { return false; }, [&](const std::string& text) { store_progress(cluster, operation, text); }));

  if (!options.is_dry_run) {
    // The branch is closed and its primary is stopped or fenced, so this can fail only because of a bug.
    HELIUM_ASSIGN(const Lsn final_lsn, clients::resolve_now(config, id.tenant, *source));
    if (final_lsn != end_lsn)
      return fail(kTemporarilyUnavailable, "the branch was written to during its upgrade", "Run the upgrade again.");
  }
  HELIUM_ASSIGN(const nlohmann::json created, clients::call_pageserver(config, "GET", clients::timeline_path(id)));
  HELIUM_TRY(change_operation(cluster, operation, [&](Operation& stored, state::ClusterConfig& current) {
    stored.warnings = warnings;
    if (state::TimelineConfig* timeline = current.find_timeline(id))
      timeline->system_id = created.value("system_identifier", "");
  }));
  return clients::lsn_field(created, "initdb_lsn");
}

void clean_up_upgrade(state::Cluster& cluster, const Operation& operation) {
  const Step& step = *find_upgrade_step(operation);
  if (!cluster.refresh()) return;
  const TenantTimelineId id{operation.tenant, step.timeline};
  if (operation.steps.front().kind == StepKind::kClose) {
    for (const Endpoint& endpoint :
         endpoints_on(cluster, {id.tenant, operation.has_failed ? step.other : id.timeline})) {
      if (!endpoint.autostart || endpoint.pg_port == 0) continue;
      if (const Status started = wake_endpoint(cluster, endpoint.name); !started)
        log::info("could not start an endpoint after an upgrade",
                  {{"endpoint", endpoint.name}, {"why", started.error()}});
    }
  }
  remove_import_files(cluster, id, /*may_have_servers=*/operation.has_failed);
}

void remove_import_files(state::Cluster& cluster, const TenantTimelineId& id, bool may_have_servers) {
  const fs::path dir = clients::import_dir_path(cluster, id);
  Status removed;
  // The removal fails if a process of a killed program still creates or deletes files.
  for (int attempt = 0; attempt < 3 && (attempt == 0 || !removed); ++attempt) {
    if (attempt > 0) std::this_thread::sleep_for(std::chrono::seconds(1));
    for (int polls = 0; polls < 50 && may_have_servers && signal_servers_in(dir); ++polls)
      std::this_thread::sleep_for(kUpgradePollInterval);
    removed = clients::remove_import(cluster, id, dir);
  }
  if (!removed)
    log::info("could not remove the files of an import", {{"timeline", id.timeline}, {"why", removed.error()}});
}

}  // namespace helium::control
