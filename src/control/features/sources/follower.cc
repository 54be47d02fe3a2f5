#include "control/features/sources/follower.h"

#include "common/base/text/json_depth.h"
#include "common/http/client.h"
#include "common/io/pg_platform.h"
#include "common/process/environment.h"
#include "common/process/process.h"
#include "common/process/spawn.h"
#include "common/sandbox/addresses.h"
#include "common/state/error_codes.h"
#include "common/state/postgres_builds.h"
#include "control/clients/branch_point.h"
#include "control/core/catalog/source_catalog.h"
#include "control/core/computes/node_calls.h"
#include "control/core/computes/node_choice.h"
#include "control/core/endpoints/forced_stop.h"
#include "control/core/endpoints/registration.h"
#include "control/core/endpoints/wake.h"
#include "control/store/documents.h"
#include "control/store/endpoint_records.h"
#include "node/endpoints/sandbox_addresses.h"
#include "common/state/source_endpoints.h"
#include "control/core/computes/compute_stop.h"

namespace helium::sources {
namespace {

// The source controls this JSON, and parts of it are stored.
bool is_acceptable(const std::string& text) { return text.size() <= 512 << 10 && !is_nested_too_deeply(text); }

// Returns the result as JSON.
Result<std::string> run_follower_command(const state::Cluster& cluster, const char* command,
                                         const wire::SourceOrder& order) {
  HELIUM_ASSIGN(const std::filesystem::path program, state::sibling_program("helium_follower"));
  process::SpawnOptions options{.argv = {program, command}, .environment = process::restricted_environment()};
  const state::IsolationConfig& isolation = cluster.config.isolation;
  if (isolation.enabled) {
    HELIUM_TRY(node::publish_sandbox_addresses(cluster));
    options.argv.insert(options.argv.end(), {isolation.source_egress, cluster.dir() / sandbox::kAddressesFile});
  }
  HELIUM_ASSIGN(const process::ProgramResult ran, process::run_with_options(options, json_text(order)));
  nlohmann::json output = is_acceptable(ran.output) ? try_parse_json(ran.output) : nlohmann::json();
  if (output.contains("result")) return json_text(output["result"]);
  if (!output.is_object() || !output["message"].is_string() || !output["hint"].is_string())
    return fail(kInvalidRequest, "the source did not give a usable response within 50 seconds");
  Error error{.code = kInvalidRequest, .message = output["message"], .hint = output["hint"]};
  if (error.message.contains("SSL") || error.message.contains("certificate"))
    error.hint =
        "Helium verifies TLS by default. Give it the certificate of the server's authority (--ca-file), or add ?sslmode=require or ?sslmode=disable to the URL.";
  else if (isolation.enabled && error.hint.empty())
    error.hint = "Helium reaches only the addresses that its operator has allowed with the setting source-egress.";
  return fail(error);
}

Result<Installation> read_installation(const state::Cluster& cluster, int pg_version) {
  HELIUM_ASSIGN(const std::filesystem::path bin_dir, state::find_postgres(cluster, pg_version));
  Installation installed;
  HELIUM_ASSIGN(installed.platform, describe_pg_platform(bin_dir, pg_version));
  HELIUM_ASSIGN(const process::ProgramResult version, process::run_program({bin_dir / "postgres", "--version"}, ""));
  std::sscanf(version.output.c_str(), "postgres (PostgreSQL) %*d.%d", &installed.minor_version);
  // The last layout is Debian's.
  for (const std::string& dir : std::vector<std::string>{"../share", "../share/postgresql", "../share/pgsql",
                                                         fmt::format("../../../../share/postgresql/{}", pg_version)}) {
    std::error_code error;
    for (std::filesystem::directory_iterator file(bin_dir / dir / "extension", error), end; !error && file != end;
         file.increment(error))
      if (file->path().extension() == ".control") installed.extensions.insert(file->path().stem());
  }
  return installed;
}

Status register_source_endpoint(state::Cluster& cluster, state::Endpoint endpoint, const TenantTimelineId& id) {
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load(id.tenant));
  const state::TimelineConfig* const timeline = cluster.config.find_timeline(id);
  if (timeline == nullptr) return fail(kObjectNotFound, "branch not found");
  endpoint.tenant = id.tenant;
  endpoint.has_fixed_ports = false;
  endpoint.api_settings.min_units = 0.25;
  endpoint.set_branch(*timeline);
  HELIUM_TRY(control::check_may_start(cluster, endpoint));
  endpoint.node = control::node_for_new_endpoint(cluster, endpoint);
  return control::store_endpoint(cluster, endpoint, cluster.identity());
}

Status run_target_primary(state::Cluster& cluster, const TenantTimelineId& id) {
  const std::string name = state::target_primary_name(id.timeline);
  // One transaction can lock all tables and indexes.
  if (!control::find_endpoint(cluster, name))
    HELIUM_TRY(
        register_source_endpoint(cluster, {.name = name, .settings = {{"max_locks_per_transaction", "512"}}}, id));
  return control::wake_endpoint(cluster, name);
}

}  // namespace

Result<wire::SourceCheck> check_source(const state::Cluster& cluster, const wire::SourceOrder& order) {
  HELIUM_ASSIGN(const std::string result, run_follower_command(cluster, "check", order));
  HELIUM_ASSIGN(wire::SourceCheck check, decode_document<wire::SourceCheck>("check", result));
  if (const Result<Installation> installed = read_installation(cluster, check.pg_version))
    compare_with_installation(*installed, check);
  else
    check.problems.push_back(
        {"version", wire::ProblemLevel::kBlocker,
         fmt::format("Helium lacks PostgreSQL {0}. Its operator can run 'helium postgres install {0}'.",
                     check.pg_version)});
  std::ranges::stable_sort(check.problems, std::greater(), &wire::SourceProblem::level);
  return check;
}

Result<Removal> remove_from_source(const state::Cluster& cluster, const Source& source) {
  HELIUM_ASSIGN(const wire::SourceOrder order, full_order(cluster, source));
  HELIUM_ASSIGN(const std::string result, run_follower_command(cluster, "remove", order));
  return decode_document<Removal>("removal", result);
}

Status stage_catalog_of_source(state::Cluster& cluster, const Source& source, TimelineId id) {
  state::TimelineConfig* const timeline = cluster.config.find_timeline({source.tenant, id});
  if (timeline == nullptr || !timeline->branch.has_source || source.check.catalog.roles.empty()) return {};
  // The daily check may have found a difference that the user has not seen yet.
  const bool needs_reindex =
      source.accepts("collation_version") ||
      std::ranges::count(source.check.problems, "collation_version", &wire::SourceProblem::id) > 0;
  return control::stage_source_catalog(cluster, source.tenant, *timeline, source.check.catalog, needs_reindex);
}

Result<wire::SourceReport> exchange_with_follower(state::Cluster& cluster, Source& source, TimelineId timeline) {
  HELIUM_ASSIGN(const wire::SourceOrder order, full_order(cluster, source));
  const std::string name = follower_name(timeline);
  const auto send = [&]() -> Result<std::string> {
    HELIUM_ASSIGN(const state::Endpoint endpoint, control::find_endpoint(cluster, name));
    return http::expect_ok(control::call_agent(cluster, endpoint, "POST", wire::kSourceOrderPath, json_text(order),
                                               std::chrono::seconds(5)));
  };
  if (source.is_logical()) HELIUM_TRY(run_target_primary(cluster, {source.tenant, timeline}));
  Result<std::string> response = send();
  if (!response) {
    if (!control::find_endpoint(cluster, name))
      HELIUM_TRY(register_source_endpoint(cluster, {.name = name, .mode = EndpointMode::kFollower},
                                          {source.tenant, timeline}));
    HELIUM_TRY(control::wake_endpoint(cluster, name));
    HELIUM_ASSIGN(response, send());
  }
  if (!is_acceptable(*response)) return fail(kNotAllowed, "the source has sent too much text");
  HELIUM_ASSIGN(const wire::SourceReport report, decode_document<wire::SourceReport>("report", *response));

  const bool has_new_catalog = !report.catalog.roles.empty() && report.catalog != source.check.catalog;
  const auto lasting =
      std::ranges::find(report.problems, std::string(wire::kUnreadablePages), &wire::SourceProblem::id);
  if (has_new_catalog || (!report.history.empty() && report.history != source.order.history) ||
      (lasting != report.problems.end() && source.lasting_problems.empty())) {
    HELIUM_TRY(update_source(cluster, source, [&] {
      if (!report.history.empty()) source.order.history = report.history;
      if (lasting != report.problems.end()) source.lasting_problems = {*lasting};
      if (has_new_catalog) source.check.catalog = report.catalog;
      return stage_catalog_of_source(cluster, source, timeline);
    }));
  }
  if (!report.is_standby) clients::note_source_time(timeline, report.complete_until);
  observe_source(source.tenant, [&](Observation& seen) {
    const int64_t complete_until = report.complete_until != 0 ? report.complete_until : seen.report.complete_until;
    seen.report = report;
    seen.report.catalog = {};
    seen.report.complete_until = std::clamp<int64_t>(complete_until, 0, state::unix_millis());
    if (report.state == wire::FollowerState::kFollowing || report.state == wire::FollowerState::kCopying)
      seen.following_at = state::unix_millis();
  });
  return report;
}

Status remove_source_endpoints(state::Cluster& cluster, const TenantId& tenant) {
  HELIUM_ASSIGN(std::vector<state::Endpoint> followers, control::endpoints_on(cluster, {tenant, {}}));
  std::erase_if(followers, [](const state::Endpoint& each) { return !state::serves_source(each); });
  // A clean stop would save a cache that is removed next, while a cutover holds up the writers.
  std::vector<state::Endpoint> targets = followers;
  std::erase_if(targets, [](const state::Endpoint& each) { return !state::is_target_primary(each); });
  if (!targets.empty())
    (void)control::stop_computes(cluster, targets, node::StopMode::kImmediate, std::chrono::seconds(10));
  return followers.empty() ? Status() : control::remove_endpoints(cluster, followers);
}

Status pause_source_endpoints(state::Cluster& cluster, const TenantId& tenant) {
  std::vector<state::Endpoint> followers, targets;
  HELIUM_ASSIGN(const std::vector<state::Endpoint> endpoints, control::endpoints_on(cluster, {tenant, {}}));
  for (const state::Endpoint& each : endpoints)
    if (state::serves_source(each)) (each.is_follower() ? followers : targets).push_back(each);
  if (!followers.empty()) HELIUM_TRY(control::remove_endpoints(cluster, followers));
  targets = control::running_among(cluster, std::move(targets));
  return targets.empty() ? Status() : control::force_stop_computes(cluster, targets, control::NodeMayWake::kNo);
}

}  // namespace helium::sources
