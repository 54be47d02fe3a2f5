// Handlers for the outside server that a project follows. control/features/sources has the rules.
#include "control/api/access/access.h"
#include "control/api/access/authorize.h"
#include "control/api/call.h"
#include "control/api/views.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/source_catalog.h"
#include "control/features/sources/follower.h"
#include "control/features/sources/copy.h"
#include "control/features/sources/reconciler.h"
#include "control/features/sources/logical_cutover.h"

namespace helium::api {
namespace {

// Holds the lock of the path's source, with its record.
struct LockedSource {
  explicit LockedSource(Call& call) : lock(sources::source_lock_name(call.project(true).id), std::chrono::seconds(20)) {
    if (!lock) reject_request(kObjectLocked, "the source is busy", "Try again.");
    source = or_throw(sources::load_source(call.cluster, call.project(true).id));
    if (!source.tenant.is_valid()) reject_request(kObjectNotFound, "the project follows no source");
  }

  sources::Source& active() {
    if (source.is_removed || source.cut_over_at != 0)
      reject_request(kNotAllowed, "the project no longer follows its source",
                     "To follow the server again, add it as a new project.");
    return source;
  }

  const control::NamedLock lock;
  sources::Source source;
};

wire::SourceOptions read_source_options(const Input& input, wire::SourceOptions options = {}) {
  options.url = (options.url.empty() ? input["url"].required() : input["url"]).text(options.url);
  options.ca_certificate = input["ca_certificate"].text(options.ca_certificate);
  if (options.url.size() > 4096 || options.ca_certificate.size() > 256 << 10)
    input.reject("has a URL or a certificate that is too long");
  const std::string mode = input["mode"].one_of({"auto", "physical", "logical"});
  if (mode != "auto" && options.mode == wire::SourceMode::kAuto)
    options.mode = mode == "physical" ? wire::SourceMode::kPhysical : wire::SourceMode::kLogical;
  options.copy_bytes_per_second =
      input["copy_bytes_per_second"].integer(0, kJsonIntegerMax, options.copy_bytes_per_second);
  if (input["accepted_risks"]) options.accepted_risks.clear();
  for (const Input& each : input["accepted_risks"].items(20))
    options.accepted_risks.push_back(each.text().substr(0, 64));
  return options;
}

// Each caller's checks take turns, because one can occupy a process for most of a minute.
wire::SourceCheck examine_source(Call& call, const wire::SourceOrder& order) {
  const control::NamedLock lock(
      fmt::format("source check {} {}", call.request.key_id, call.caller.user ? call.caller.user->id : ""),
      std::chrono::seconds(2));
  if (!lock)
    reject_request(kTooManyRequests, "another check of a source is running", "Try again when it has finished.");
  wire::SourceCheck check = or_throw(sources::check_source(call.cluster, order));
  // Whoever controls the catalogs can run programs on a branch.
  if (check.mode == wire::SourceMode::kPhysical && !call.cluster.config.isolation.enabled &&
      (order.slot.empty() || call.body["source"]["url"]) && !is_operator(call.key, call.caller))
    check.problems.insert(
        check.problems.begin(),
        {"needs_operator", wire::ProblemLevel::kBlocker,
         "This cluster does not isolate tenants, so only its operator can choose a source for the physical mode."});
  return check;
}

void reject_unless_followable(const wire::SourceCheck& check, const wire::SourceOptions& options) {
  for (const wire::SourceProblem& each : check.problems) {
    if (sources::prevents_following(each, options))
      reject_request(kNotAllowed, fmt::format("the source cannot be followed ({})", each.id),
                     each.message + " " + each.fix);
  }
}

json check_source_response(Call& call) {
  choose_organization(call, call.body["project"]["org_id"]);
  const wire::SourceOptions options = read_source_options(call.body["source"].required());
  const wire::SourceCheck check = examine_source(call, {options});
  const bool can_follow = std::ranges::none_of(
      check.problems, [&](const auto& each) { return sources::prevents_following(each, options); });
  return {{"check",
           {{"mode", enum_name(check.mode)},
            {"address", check.address},
            {"pg_version", check.pg_version},
            {"is_standby", check.is_standby},
            {"size_bytes", check.size_bytes},
            {"problems", check.problems},
            {"can_follow", can_follow}}}};
}

json source_view(Call& call) {
  const sources::Source source = or_throw(sources::load_source(call.cluster, call.project(true).id));
  if (!source.tenant.is_valid()) reject_request(kObjectNotFound, "the project follows no source");
  const sources::SourceStatus status = sources::current_status(call.cluster, source);
  const wire::SourceReport report = sources::observe_source(source.tenant).report;
  json view{{"branch_id", source.branch_id},
            {"mode", enum_name(source.check.mode)},
            {"state", status.state},
            {"lag_bytes", std::max(report.source_lsn, report.commit_lsn) - report.commit_lsn},
            {"lsn", to_string(report.commit_lsn)},
            {"retained_bytes", report.retained_bytes},
            {"copied_bytes", report.copied_bytes},
            {"copy_bytes", report.copy_bytes},
            {"is_verifying", source.order.sync_request != 0},
            {"is_standby", report.is_standby},
            {"is_shut_down", report.is_shut_down && !source.is_paused}};
  if (status.lag_seconds)
    view.update({{"lag_seconds", *status.lag_seconds}, {"complete_until", rfc3339(report.complete_until)}});
  if (!is_authorized(call, Permission::kAnyWriter)) return view;  // The rest names hosts, roles and tables.
  view.update({{"address", source.check.address},
               {"slot", source.order.slot},
               {"accepted_risks", source.order.options.accepted_risks},
               {"problems", status.problems},
               {"error", status.error}});
  return view;
}

json changed_source_response(Call& call) { return with_operation(call, "source", source_view(call)); }

// Copies and the attempts to drop a slot use resources that all organizations share.
void check_source_share(Call& call, const std::string& org_id) {
  int copies = 0, removals = 0;
  for (const sources::Source& each : or_throw(sources::list_sources(call.cluster))) {
    if (each.org_id != org_id) continue;
    removals += each.is_removed;
    copies += sources::current_status(call.cluster, each).state == "copying";
  }
  if (copies >= 3)
    reject_request(kNotAllowed, "the organization is already copying three sources",
                   "Try again when one has finished.");
  if (removals >= 10)
    reject_request(kNotAllowed, "Helium cannot drop the slots of ten removed sources of the organization",
                   "Ask the server's operator to give up on them.");
}

bool has_other_database(const wire::SourceCheck& one, const wire::SourceCheck& other) {
  const auto database = [](const std::string& address) { return address.substr(address.find('/') + 1); };
  return one.mode == wire::SourceMode::kLogical && database(one.address) != database(other.address);
}

// The slot on the previous server becomes a removed source of its own, so that it is dropped or reported.
void stage_move_of_slot(Call& call, sources::Source previous, sources::Source& source,
                        const wire::SourceOptions& new_options) {
  std::vector<wire::SourceOptions> servers{or_throw(sources::full_order(call.cluster, previous)).options};
  if (source.is_logical())
    servers.push_back(new_options);  // A replica or an upgraded server has inherited the publication.
  previous.is_removed = true;
  for (const wire::SourceOptions& options : servers) {
    previous.tenant = random_id<TenantId>();
    or_throw(sources::set_options(call.cluster, previous, options));
    sources::stage_source(call.cluster, previous);
  }
  source.order.slot = "helium_" + to_string(previous.tenant).substr(0, 16);
}

void add_source(Call& call) {
  choose_organization(call, call.body["project"]["org_id"]);
  const Input project = call.body["project"].required();
  project.check_known_fields({"name", "org_id", "history_retention_seconds", "settings"});
  if (project["settings"]) project["settings"].check_known_fields({"max_inherited_role"});
  wire::SourceOptions options = read_source_options(call.body["source"].required());
  const wire::SourceCheck check = examine_source(call, {options});
  reject_unless_followable(check, options);
  options.mode = check.mode;
  const uint64_t pageserver = prepare_new_project(call);
  call.timeout = Timeout(0);
  call.submit([&](control::Operation& operation, state::Instant now) {
    state::TenantConfig& tenant = add_project(call, operation, pageserver, project);
    sources::Source source{.tenant = tenant.id,
                           .order = {.slot = "helium_" + to_string(tenant.id).substr(0, 16)},
                           .check = check,
                           .checked_at = now.at};
    check_source_share(call, source.org_id = people::organization_of(tenant.project));
    or_throw(sources::set_options(call.cluster, source, options));
    or_throw(sources::plan_source_copy(call.cluster, operation, source));
    or_reject(control::rename_branch(tenant, tenant.timelines.back(), "main"));
    change_project(call, tenant, operation, project);
  });
}

json new_source_response(Call& call) {
  json response = changed_source_response(call);
  response["project"] = project_view(call, call.project(true));
  return response;
}

void update_source(Call& call) {
  const Input input = call.body["source"].required();
  input.check_known_fields({"paused", "copy", "url", "ca_certificate", "copy_bytes_per_second", "accepted_risks"});
  LockedSource locked(call);
  sources::Source& source = locked.active();
  if (sources::current_status(call.cluster, source).state == "copying")
    reject_request(kNotAllowed, "the source is being copied", "Wait for the copy, or remove the source.");
  wire::SourceOrder order = or_throw(sources::full_order(call.cluster, source));
  // Another authority could certify a server that would get the stored password.
  if (input["ca_certificate"]) input["url"].required();
  order.options = read_source_options(input, order.options);
  const sources::Source previous = source;
  source.is_paused = input["paused"].flag(source.is_paused);
  source.is_restored &= source.is_paused;
  if (!source.is_paused || input["copy"].flag() || input["url"]) {
    source.check = examine_source(call, order);
    source.checked_at = state::unix_millis();
    reject_unless_followable(source.check, order.options);
    if (source.check.system_id != order.system_id && !input["copy"].flag())
      reject_request(kNotAllowed, "the URL leads to another or an upgraded cluster",
                     "Ask for a new copy to follow that one.");
    if (has_other_database(source.check, previous.check) && !input["copy"].flag())
      reject_request(kNotAllowed, "the URL names another database", "Ask for a new copy to follow that one.");
  }
  if (input["copy"].flag()) {
    source.order.needs_copy = true;
    source.next_copy_at = 0;
    source.stop_reason = "a user has asked for it";
  }
  const bool moves = has_other_database(source.check, previous.check) || source.check.hosts != previous.check.hosts;
  // A running follower would create the old slot again.
  if (moves) or_throw(sources::remove_source_endpoints(call.cluster, source.tenant));
  call.submit([&](control::Operation&, state::Instant) {
    if (moves || input["copy"].flag()) check_source_share(call, source.org_id);
    if (moves) stage_move_of_slot(call, previous, source, order.options);
    or_throw(sources::set_options(call.cluster, source, order.options));
    sources::stage_source(call.cluster, source);
    if (!source.order.needs_copy)
      or_throw(sources::stage_catalog_of_source(call.cluster, source, call.branch(source.branch_id).id));
  });
  sources::observe_source(source.tenant, [](sources::Observation& seen) { seen.following_at = state::unix_millis(); });
  sources::reconcile_source(call.engine, call.cluster, source.tenant);
}

json remove_source(Call& call) {
  LockedSource locked(call);
  sources::Source& source = locked.source;
  or_throw(sources::update_source(call.cluster, source, [&] { return source.is_removed = true, Status(); }));
  sources::observe_source(source.tenant, [](sources::Observation& seen) { seen = {}; });
  sources::reconcile_source(call.engine, call.cluster, source.tenant);
  const bool is_gone = !or_throw(sources::load_source(call.cluster, source.tenant)).tenant.is_valid();
  const json response{{"slot_dropped", is_gone && source.cut_over_at == 0 && !source.is_restored},
                      {"sql", sources::removal_sql(source)},
                      {"keeps_trying", !is_gone && !call.query["force"].flag()}};
  if (!is_gone && call.query["force"].flag()) {
    or_throw(sources::remove_source_endpoints(call.cluster, source.tenant));
    or_throw(sources::forget_source(call.cluster, source.tenant));
  }
  return response;
}

// Ends the attempts to drop the slot of a project that no longer exists.
json forget_source(Call& call) {
  const TenantId id = parse_tenant_id(call.path["source"]).value_or(TenantId());
  const control::NamedLock lock(sources::source_lock_name(id), std::chrono::seconds(55));
  const sources::Source source = or_throw(sources::load_source(call.cluster, id));
  if (!source.is_removed) reject_request(kObjectNotFound, "no removed source has this project id");
  or_throw(sources::forget_source(call.cluster, id));
  return {{"slot_dropped", false}, {"sql", sources::removal_sql(source)}, {"keeps_trying", false}};
}

void plan_running_primary(Call& call, control::Operation& operation, const state::TimelineConfig& timeline) {
  plan_endpoint(call, operation, timeline, {});
  operation.steps.push_back({.kind = control::StepKind::kStart, .endpoint = operation.endpoint_id});
}

// Starts a child that expires after a day, and renews the list of what a cutover changes.
void rehearse_cutover(Call& call, sources::Source& source) {
  const auto check = sources::check_source(call.cluster, or_throw(sources::full_order(call.cluster, source)));
  const bool is_checked = check && check->system_id == source.check.system_id;
  std::vector<wire::SourceProblem> problems = is_checked ? check->problems : source.check.problems;
  // A cutover that is repeated after the source has stopped must still be possible.
  const wire::SourceProblem unchecked{"cutover_unchecked", wire::ProblemLevel::kNote,
                                      "Helium could not check the source again, so this list may be out of date."};
  if (!is_checked && std::ranges::count(problems, unchecked) == 0) problems.push_back(unchecked);
  or_throw(sources::update_source(call.cluster, source, [&] { return source.check.problems = problems, Status(); }));
  if (source.is_logical()) {
    or_throw(sources::check_is_complete(source, sources::observe_source(source.tenant).report));
    or_throw(sources::update_source(call.cluster, source,
                                    [&] { return source.order.sync_request = state::unix_millis(), Status(); }));
  }
  const BranchSource point = choose_source(call, call.branch(source.branch_id), {}, {});
  call.submit([&](control::Operation& operation, state::Instant now) {
    or_throw(control::plan_branch(call.project(), operation, point.spec));
    state::TimelineConfig& child = initialize_new_timeline(call, point);
    or_reject(control::rename_branch(call.project(), child, "rehearsal_" + to_string(child.id).substr(0, 6)));
    or_throw(control::set_lifetime(call.project(), child, false, now.at + sources::kDayMs, now));
    plan_running_primary(call, operation, child);
  });
}

void cut_over(Call& call) {
  call.body.check_known_fields({"rehearsal", "force"});
  LockedSource locked(call);
  sources::Source& source = locked.active();
  if (call.body["rehearsal"].flag()) return rehearse_cutover(call, source);
  const Lsn end = or_throw(sources::stop_at_shutdown(call.cluster, source, call.body["force"].flag()));
  call.submit([&](control::Operation& operation, state::Instant now) {
    state::TimelineConfig& timeline = call.branch(source.branch_id);
    operation.shares.insert(operation.branch_id = source.branch_id);
    timeline.branch.has_source = false;
    if (source.is_logical()) timeline.cutover_lsn = end;
    source.cut_over_at = now.at;
    source.order.sync_request = 0;
    sources::stage_source(call.cluster, source);
    or_throw(control::stage_cutover_catalog(call.cluster, source.tenant, timeline, end, source.check.mode));
    plan_running_primary(call, operation, timeline);
  });
  sources::observe_source(source.tenant, [](sources::Observation& seen) { seen.next_command_at = 0; });
}

json cutover_response(Call& call) {
  json response = changed_source_response(call);
  response["branch"] = branch_view(call, call.branch(call.operation.branch_id));
  response["endpoints"] = endpoint_views(call, planned_endpoints(call));
  return response;
}

}  // namespace

Routes source_routes() {
  using enum Permission;
  return {
      {"POST", "sources/check", kNewProject, check_source_response},
      {"POST", "sources", kNewProject, new_source_response, add_source, 201},
      {"DELETE", "sources/:source", kOperator, forget_source},
      {"GET", "P/source", kRead, [](Call& call) { return json{{"source", source_view(call)}}; }},
      {"PATCH", "P/source", kAllProjects, changed_source_response, update_source},
      {"DELETE", "P/source", kAllProjects, remove_source},
      {"POST", "P/source/cutover", kAllProjects, cutover_response, cut_over},
  };
}

}  // namespace helium::api
