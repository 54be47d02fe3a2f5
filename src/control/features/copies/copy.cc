#include "control/features/copies/copy.h"

#include "common/base/log.h"
#include "common/base/text/json.h"
#include "common/base/text/json_depth.h"
#include "common/process/environment.h"
#include "common/state/postgres_builds.h"
#include "control/clients/branch_point.h"
#include "control/clients/imports.h"
#include "control/core/endpoints/forced_stop.h"
#include "control/core/endpoints/inherited_settings.h"
#include "control/core/endpoints/library_settings.h"
#include "control/core/endpoints/points_in_time.h"
#include "control/core/endpoints/registration.h"
#include "control/core/endpoints/wake.h"
#include "control/core/operations/named_lock.h"
#include "control/core/operations/operation_store.h"
#include "control/core/public_error.h"
#include "control/core/quotas.h"
#include "control/core/storage_errors.h"
#include "control/features/copies/copy_records.h"
#include "control/features/copies/copy_rules.h"
#include "control/features/copies/transfer.h"
#include "control/store/documents.h"
#include "control/store/endpoint_records.h"
#include "common/process/spawn.h"
#include "control/core/endpoints/adopted_copies.h"
#include "control/core/catalog/password_encryption.h"

namespace helium::control {
namespace {

namespace fs = std::filesystem;
using nlohmann::json;

constexpr Timeout kCopyPollInterval{500};

json copy_job(const state::Cluster& cluster, const char* action, const Endpoint& source,
              const std::vector<MaskingRule>& rules) {
  return {{"action", action},
          {"socket_dir", (cluster.endpoint_files(source.name).dir / "sock").string()},
          {"port", socket_port(source)},
          {"pg_version", source.pg_version},
          {"rules", rules_for_job(rules)}};
}

// A closed connection means that the source or the temporary server was stopped, which `if_stopped` explains.
Result<json> explain_closed_connection(Result<json> report, const Error& if_stopped) {
  return !report && report.error().code == ErrorCode::kClosed ? fail(if_stopped) : std::move(report);
}

// The program runs the tenant's code, so a line can have any content.
bool is_progress_line(const std::string& text) {
  json line = is_nested_too_deeply(text) ? json() : try_parse_json(text);
  return line.is_object() && line["message"].is_string() && line["done"].is_number_unsigned() &&
         line["total"].is_number_unsigned();
}

class CopyRun {
 public:
  CopyRun(state::Cluster& cluster, const Operation& operation)
      : cluster_(cluster),
        operation_(operation),
        id_{operation.tenant, operation.steps.at(operation.next_step).timeline},
        endpoint_name_(std::string(kCopySourcePrefix) + to_string(id_.timeline)) {}

  Result<Lsn> run() {
    const Result<Lsn> outcome = build();
    remove_source();
    remove_import_files(cluster_, id_, /*may_have_servers=*/!outcome);
    HELIUM_TRY(update([&](CopyRecord& record, Operation& stored) -> Status {
      record.outcome = outcome ? "finished" : is_canceled_ ? "canceled" : "failed";
      record.error = outcome ? "" : public_text(outcome.error());
      record.progress = nullptr;
      stage_masking_rules(cluster_, id_.tenant, operation_.id, {});
      HELIUM_TRY(stage_generation(outcome));
      if (!outcome) return {};
      record.report = report_;
      stored.warnings = warnings_;
      return {};
    }));
    return outcome;
  }

 private:
  Result<Lsn> build() {
    HELIUM_ASSIGN(step_, decode_document<CopyStep>("copy", operation_.steps.at(operation_.next_step).input));
    if (step_.process_id != planning_process_id())
      return fail(kTemporarilyUnavailable, "the copy was interrupted, and its data was discarded", "Start it again.");
    const auto report = [&](const std::string& text) {
      store_progress({{"message", text}, {"done", 0}, {"total", 0}});
    };
    report("Starting a read-only endpoint on the source");
    HELIUM_ASSIGN(const Endpoint source, start_source());
    HELIUM_ASSIGN(rules_, load_masking_rules(cluster_, operation_.id));
    HELIUM_ASSIGN(const fs::path bin_dir, state::select_postgres(cluster_, source.pg_version));
    HELIUM_ASSIGN(const clients::ImportDir dir, clients::create_import_dir(cluster_, id_));
    json job = copy_job(cluster_, step_.has_rows ? "anonymized" : "schema_only", source, rules_);
    job.update({{"keeps_unlisted", step_.keeps_unlisted},
                {"library_settings", library_settings_},
                {"work_dir", (dir.path / "work").string()},
                {"bin_dir", bin_dir.string()}});
    HELIUM_TRY(add_refresh_fields(job));
    HELIUM_ASSIGN(report_, run_job(job, dir));
    if (report_.contains("warnings")) {
      HELIUM_ASSIGN(warnings_, decode_document<std::vector<std::string>>("warnings", json_text(report_["warnings"])));
    }
    remove_source();

    report("Importing the copy");
    const Result<Lsn> start_lsn = import_transferred(cluster_, dir, [&] { return !check_not_canceled(); }, report);
    HELIUM_TRY(check_not_canceled());
    return start_lsn;
  }

  Result<state::TimelineConfig> find_source(const TenantId& tenant) const {
    const state::TenantConfig* found = cluster_.config.find_tenant(tenant);
    if (found != nullptr && !found->project.deleted) {
      for (const state::TimelineConfig& each : found->timelines) {
        if (each.branch.id == step_.source_branch_id && each.branch.is_listed()) return each;
      }
    }
    return fail(kObjectNotFound, "the source branch no longer exists");
  }

  // The endpoint is not shared with clients, and is removed together with its log, which can quote original values.
  Result<Endpoint> start_source() {
    HELIUM_ASSIGN(const TenantId tenant, parse_tenant_id(step_.source_project_id));
    HELIUM_ASSIGN(const state::TimelineConfig branch, find_source(tenant));
    // The roles and databases of a new project exist only after its primary has started.
    HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster_, {tenant, branch.id}));
    const Endpoint* const primary = primary_among(endpoints, branch.id);
    if (primary && branch.awaits_catalog) (void)wake_endpoint(cluster_, primary->name);
    HELIUM_ASSIGN(library_settings_, load_library_settings(cluster_, {tenant, branch.id}));
    const Result<clients::LeasedPoint> point =
        clients::lease_point_in_time(cluster_.config, tenant, branch, {step_.source_lsn, step_.source_time});
    if (!point) return fail(branch_point_error(cluster_.config, tenant, point.error()));
    const state::TimelineConfig* timeline = cluster_.config.find_timeline({tenant, point->timeline});
    Endpoint endpoint{.name = endpoint_name_,
                      .tenant = tenant,
                      .settings = {{"max_locks_per_transaction", "512"},  // pg_dump locks all tables at once.
                                   {"helium.outgoing_connections", "off"}},
                      .has_fixed_ports = false,
                      .mode = EndpointMode::kStatic,
                      .lsn = point->renewal_lsn,
                      .is_point_in_time = true};
    // Values from ALTER SYSTEM must not become settings of an endpoint, because those can be tried outside a sandbox.
    if (primary)
      endpoint.settings.merge(
          select_library_settings(effective_pg_settings(cluster_.config, tenant, primary->settings)));
    endpoint.set_branch(timeline != nullptr ? *timeline : branch);
    HELIUM_ASSIGN(const auto copy_lock, redirect_to_adopted_copy(cluster_, endpoint));
    // The housekeeper removes point-in-time endpoints that do not run, unless this lock is held.
    const NamedLock named_lock(point_lock_name(endpoint), std::chrono::seconds(25));
    {
      HELIUM_ASSIGN(const state::ClusterLock lock, cluster_.take_lock());
      HELIUM_TRY(cluster_.load(tenant));
      HELIUM_TRY(find_source(tenant));
      HELIUM_TRY(check_point_limit(cluster_, tenant));
      HELIUM_TRY(store_endpoint(cluster_, endpoint, cluster_.identity()));
    }
    HELIUM_TRY(wake_endpoint(cluster_, endpoint.name));
    return find_endpoint(cluster_, endpoint.name);
  }

  // An endpoint that cannot be removed now is removed by the housekeeper once it has stopped.
  void remove_source() {
    const Result<Endpoint> endpoint = find_endpoint(cluster_, endpoint_name_);
    if (!endpoint) return;
    if (const Status removed = remove_endpoints(cluster_, {*endpoint}); !removed)
      log::info("could not remove the endpoint of a copy", {{"operation", operation_.id}, {"why", removed.error()}});
  }

  Result<json> run_job(const json& job, const clients::ImportDir& dir) {
    const Error stopped{
        .code = kTemporarilyUnavailable,
        .message =
            "the copy has stopped, because its source was restored or deleted, or one of its processes was killed",
        .hint = "Start it again."};
    const Error disk_is_full{.code = kTemporarilyUnavailable,
                             .message = "the server does not have enough disk space for the copy",
                             .hint = "Ask the server's operator to free some."};
    const auto on_poll = [&](const std::vector<std::string>& lines) {
      const auto latest = std::ranges::find_if(lines, is_progress_line);
      if (latest != lines.end()) store_progress(parse_json(*latest));
      return check_not_canceled();
    };
    const Transfer transfer{{"copy"}, job, "result", stopped, disk_is_full, kCopyPollInterval, on_poll};
    return explain_closed_connection(run_transfer(cluster_, dir, transfer), stopped);
  }

  Status add_refresh_fields(json& job) const {
    HELIUM_ASSIGN(const std::optional<Refresh> refresh, load_refresh(cluster_, operation_.branch_id));
    if (!refresh) return {};
    if (!refresh->sealed_hash_key.empty()) {
      HELIUM_ASSIGN(job["hash_key"], decrypt_password(cluster_, id_.tenant, hash_key_name(refresh->branch_id),
                                                      refresh->sealed_hash_key));
    }
    HELIUM_ASSIGN(const CopyRecord record, load_copy(cluster_, id_.tenant, operation_.branch_id));
    if (!step_.allows_unmasking && record.report.is_object()) job["previous_report"] = record.report;
    return {};
  }

  // Records the outcome for a branch that refreshes. The caller holds the cluster lock.
  Status stage_generation(const Result<Lsn>& outcome) {
    HELIUM_ASSIGN(std::optional<Refresh> refresh, load_refresh(cluster_, operation_.branch_id));
    const state::TimelineConfig* const copy = cluster_.config.find_timeline(id_);
    if (!refresh || copy == nullptr) return {};
    const Step* const swap = operation_.find_step(StepKind::kSwap);
    if (!outcome) {
      if (swap != nullptr && !is_canceled_) stage_refresh_failure(cluster_, id_.tenant, *refresh, outcome.error());
      return {};
    }
    const Generation added{.system_id = copy->system_id, .created_at = operation_.created_at};
    const state::TimelineConfig* const serving =
        swap ? cluster_.config.find_timeline({id_.tenant, swap->timeline}) : nullptr;
    const std::string rules_id = applied_rules_id(refresh->branch_id);
    HELIUM_ASSIGN(const std::vector<MaskingRule> previous, load_masking_rules(cluster_, rules_id));
    add_generation(*refresh, added, serving ? serving->system_id : "", are_rules_stricter(previous, rules_),
                   state::unix_millis());
    stage_masking_rules(cluster_, id_.tenant, rules_id, rules_);
    stage_refresh(cluster_, *refresh);
    return {};
  }

  Status check_not_canceled() {
    is_canceled_ |= load_copy(cluster_, id_.tenant, operation_.branch_id).value_or(CopyRecord()).is_cancel_requested;
    return is_canceled_ ? fail(kNotAllowed, "the copy was canceled") : Status();
  }

  Status update(const std::function<Status(CopyRecord&, Operation&)>& change) {
    return cluster_.update(id_.tenant, [&](state::ClusterConfig&) -> Status {
      HELIUM_ASSIGN(Operation stored, load_operation(cluster_, operation_.id));
      HELIUM_ASSIGN(CopyRecord record, load_copy(cluster_, id_.tenant, operation_.branch_id));
      HELIUM_TRY(change(record, stored));
      record.updated_at = stored.updated_at = state::unix_millis();
      stage_operation(cluster_, stored);
      if (!record.branch_id.empty()) stage_copy(cluster_, id_.tenant, record);
      return {};
    });
  }

  // Errors are ignored, because the copy does not depend on its progress being stored.
  void store_progress(const json& progress) {
    (void)update([&](CopyRecord& record, Operation& stored) {
      record.progress = progress;
      const uint64_t total = progress.value("total", uint64_t{0});
      stored.progress = progress.value("message", "");
      if (total > 0) stored.progress += fmt::format(" ({}% of all rows)", 100 * progress.value("done", total) / total);
      return Status();
    });
  }

  state::Cluster& cluster_;
  const Operation& operation_;
  const TenantTimelineId id_;
  const std::string endpoint_name_;
  CopyStep step_;
  std::vector<MaskingRule> rules_;
  std::map<std::string, std::string> library_settings_;  // Those of the source.
  bool is_canceled_ = false;
  json report_;
  std::vector<std::string> warnings_;
};

}  // namespace

Result<Lsn> build_copied_timeline(state::Cluster& cluster, const Operation& operation) {
  return CopyRun(cluster, operation).run();
}

Result<json> list_masking_columns(const state::Cluster& cluster, const Endpoint& endpoint,
                                  const std::vector<MaskingRule>& rules) {
  const NamedLock named_lock("columns " + to_string(endpoint.tenant), std::chrono::seconds(30));
  const Error timeout{
      .code = kTemporarilyUnavailable, .message = "timed out reading the branch's columns", .hint = "Try again later."};
  if (!named_lock) return fail(timeout);
  HELIUM_ASSIGN(const fs::path program, state::sibling_program("helium_transfer"));
  std::vector<std::string> command{"/usr/bin/timeout", "-sKILL", "50", program.string(), "copy"};
  if (cluster.config.isolation.enabled) {  // The server may be hostile, and send rows without end.
    command.insert(command.end() - 1, "--sandbox");
    command.insert(command.begin(), {"/usr/bin/prlimit", fmt::format("--data={}", 512 << 20)});
  }
  HELIUM_ASSIGN(const process::ProgramResult result,
                process::run_with_options({.argv = command, .environment = process::restricted_environment()},
                                          json_text(copy_job(cluster, "columns", endpoint, rules))));
  return explain_closed_connection(decode_transfer_report(result.output, "result", timeout), timeout);
}

}  // namespace helium::control
