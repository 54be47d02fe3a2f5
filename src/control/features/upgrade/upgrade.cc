#include "control/features/upgrade/upgrade.h"

#include <fmt/format.h>
#include <unistd.h>

#include "common/base/failpoint.h"
#include "common/base/log.h"
#include "common/io/durable_file.h"
#include "common/state/shard_routes.h"
#include "common/state/endpoint.h"
#include "common/state/error_codes.h"
#include "common/state/postgres_builds.h"
#include "control/clients/branch_point.h"
#include "control/clients/imports.h"
#include "control/clients/now.h"
#include "control/core/endpoints/library_settings.h"
#include "control/core/endpoints/wake.h"
#include "control/core/operations/operation_store.h"
#include "control/features/copies/copy_rules.h"
#include "control/features/copies/transfer.h"
#include "control/features/upgrade/upgrade_rules.h"
#include "control/store/documents.h"
#include "control/store/endpoint_records.h"

namespace helium::control {
namespace {

namespace fs = std::filesystem;

constexpr Timeout kUpgradePollInterval{100};
constexpr size_t kProgressBytesMax = 4096;
constexpr std::pair<StepKind, const char*> kProgressOfSteps[] = {
    {StepKind::kStopEndpoints, "Stopping the branch's endpoints"},
    {StepKind::kUpgrade, "Exporting the branch"},
    {StepKind::kStart, "Starting the new version"},
    {StepKind::kRemoveEndpoints, "Switching the branch to the new version"}};

// Errors are ignored, because the upgrade does not depend on its progress being stored.
void store_progress(state::Cluster& cluster, const Operation& operation, const std::string& text) {
  (void)change_operation(cluster, operation, [&](Operation& stored) { stored.progress = text; });
  hit_failpoint(Failpoint::kUpgradeDiesAt, text.substr(0, text.find_first_of(" :")));
}

// Runs `helium_transfer upgrade`, and returns its warnings.
Result<std::vector<std::string>> run_upgrade(state::Cluster& cluster, const Operation& operation,
                                             const clients::ImportDir& dir, const nlohmann::json& library_settings,
                                             std::vector<std::string> arguments) {
  const Error killed{.code = kTemporarilyUnavailable,
                     .message = "the upgrade's process was killed, or ran out of time or disk space",
                     .hint = "Run the upgrade again."};
  // The upgrade runs a tenant's index expressions, which could loop without end.
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::hours(24);
  const auto on_poll = [&](const std::vector<std::string>& lines) {
    if (!lines.empty() && lines[0].ends_with(" ..."))  // Other lines are log lines.
      store_progress(cluster, operation, lines[0].substr(0, std::min(lines[0].size() - 4, kProgressBytesMax)));
    return std::chrono::steady_clock::now() > deadline ? fail(killed) : Status();
  };
  arguments.insert(arguments.begin(), {"upgrade", (dir.path / "work").string()});
  const Transfer transfer{arguments, library_settings,     "warnings", killed,
                          killed,    kUpgradePollInterval, on_poll,    /*default_sigpipe=*/true};
  HELIUM_ASSIGN(const nlohmann::json warnings, run_transfer(cluster, dir, transfer));
  return decode_document<std::vector<std::string>>("warnings of the upgrade", json_text(warnings));
}

}  // namespace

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
  HELIUM_ASSIGN(const UpgradeOptions options,
                decode_document<UpgradeOptions>("upgrade", operation.find_step(StepKind::kUpgrade)->input));
  if (options.process_id != planning_process_id())
    return fail(kTemporarilyUnavailable, "the upgrade was interrupted, and the branch is unchanged",
                "Run the upgrade again.");
  for (const auto& [kind, text] : kProgressOfSteps)
    if (kind == operation.steps.at(operation.next_step).kind) store_progress(cluster, operation, text);
  return {};
}

Result<Lsn> build_upgraded_timeline(state::Cluster& cluster, const Operation& operation) {
  const Step& step = *operation.find_step(StepKind::kUpgrade);
  HELIUM_ASSIGN(const UpgradeOptions options, decode_document<UpgradeOptions>("upgrade", step.input));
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
  HELIUM_ASSIGN(
      const std::vector<std::string> warnings,
      run_upgrade(cluster, operation, dir, library_settings,
                  {state::shard_routes_field(config, id.tenant, state::RouteAddresses::kDirect).dump(),
                   to_string(config.http_address(pageserver)), to_string(id.tenant), to_string(point.timeline),
                   std::to_string(source->pg_version), to_string(point.lsn), to_string(point.renewal_lsn),
                   state::credentials_file(cluster, auth::kControlCredentialsName).string(), old_programs.string(),
                   new_programs.string(), std::to_string(options.pg_version), mode}));
  const auto report = [&](const std::string& text) { store_progress(cluster, operation, text); };
  report("Importing the upgraded copy");
  HELIUM_ASSIGN(const Lsn start_lsn, import_transferred(cluster, dir, [] { return false; }, report));

  if (!options.is_dry_run) {
    // The branch is closed and its primary is stopped or fenced, so this can fail only because of a bug.
    HELIUM_ASSIGN(const Lsn final_lsn, clients::resolve_now(config, id.tenant, *source));
    if (final_lsn != end_lsn)
      return fail(kTemporarilyUnavailable, "the branch was written to during its upgrade", "Run the upgrade again.");
  }
  HELIUM_TRY(change_operation(cluster, operation, [&](Operation& stored) { stored.warnings = warnings; }));
  return start_lsn;
}

void clean_up_upgrade(state::Cluster& cluster, const Operation& operation) {
  const Step& step = *operation.find_step(StepKind::kUpgrade);
  if (!cluster.refresh()) return;
  const TenantTimelineId id{operation.tenant, step.timeline};
  if (operation.steps.front().kind == StepKind::kClose) {
    const Result<std::vector<Endpoint>> endpoints =
        endpoints_on(cluster, {id.tenant, operation.has_failed ? step.other : id.timeline});
    if (!endpoints) log::warn("could not start the endpoints after an upgrade", {{"error", endpoints.error()}});
    for (const Endpoint& endpoint : endpoints.value_or(std::vector<Endpoint>())) {
      if (!endpoint.autostart || endpoint.pg_port == 0) continue;
      if (const Status started = wake_endpoint(cluster, endpoint.name); !started)
        log::info("could not start an endpoint after an upgrade",
                  {{"endpoint", endpoint.name}, {"why", started.error()}});
    }
  }
  remove_import_files(cluster, id, /*may_have_servers=*/operation.has_failed);
}

}  // namespace helium::control
