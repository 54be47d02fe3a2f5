// Handlers for branches.
#include "common/auth/base64.h"
#include "common/state/endpoint.h"
#include "control/api/access/authorize.h"
#include "control/api/access/restricted_keys.h"
#include "control/api/call.h"
#include "control/api/merges/id_reservation.h"
#include "control/api/views.h"
#include "control/clients/branch_point.h"
#include "control/clients/storage_api.h"
#include "control/core/branch_parents.h"
#include "control/core/branch_rules.h"
#include "control/core/endpoints/wake.h"
#include "control/core/operations/effects.h"
#include "control/core/storage_errors.h"

namespace helium::api {
namespace {

std::vector<const state::TimelineConfig*> matching_branches(Call& call) {
  const std::string search = call.query["search"].text();
  const bool with_deleted = call.query["include_deleted"].flag();
  std::vector<const state::TimelineConfig*> found;
  for (const state::TimelineConfig& each : call.project().timelines) {
    const state::Branch& branch = each.branch;
    if (branch.is_snapshot() || branch.is_history() || branch.is_purging || (branch.deleted && !with_deleted)) continue;
    if (branch.id != call.key.branches_of && !is_authorized(call, Permission::kUseBranch, {.branch_id = branch.id}))
      continue;
    if (each.branch_name.contains(search) || branch.id.contains(search) || branch.label.contains(search))
      found.push_back(&each);
  }
  return found;
}

// The cursor is the sort key of a page's last branch, so no branch is skipped when others are created or deleted.
json list_branches(Call& call) {
  const std::string sort_by = call.query["sort_by"].one_of({"updated_at", "created_at", "name"});
  const std::string sort_order = call.query["sort_order"].one_of({"desc", "asc"});
  const std::optional<Bytes> cursor = auth::from_base64(call.query["cursor"].text(), auth::Base64::kUrl);
  if (!cursor) call.query["cursor"].reject("must be the pagination.next value of an earlier response");
  const size_t limit = call.query["limit"].integer(1, 10'000, INT32_MAX);
  const auto comes_before = [&](std::string_view a, std::string_view b) { return sort_order == "asc" ? a < b : b < a; };
  std::map<std::string, const state::TimelineConfig*, decltype(comes_before)> sorted(comes_before);
  for (const state::TimelineConfig* each : matching_branches(call)) {
    const state::Branch& branch = each->branch;
    sorted[sort_by == "name" ? each->branch_name
                             : fmt::format("{:015}{}", sort_by == "created_at" ? branch.created_at : branch.updated_at,
                                           branch.id)] = each;
  }
  json response{{"annotations", json::object()}, {"pagination", {{"sort_by", sort_by}, {"sort_order", sort_order}}}};
  std::vector<const state::TimelineConfig*> page;
  auto it = cursor->empty() ? sorted.begin() : sorted.upper_bound(std::string(as_text(*cursor)));
  for (; it != sorted.end() && page.size() < limit; ++it) {
    const state::Branch& branch = page.emplace_back(it->second)->branch;
    if (!branch.annotation.empty()) response["annotations"][branch.id] = annotation_view(branch);
  }
  if (it != sorted.end())
    response["pagination"]["next"] = auth::to_base64(as_bytes(std::prev(it)->first), auth::Base64::kUrl);
  response["branches"] = branch_views(call, page);
  return response;
}

json get_branch(Call& call) {
  const state::TimelineConfig& timeline = branch_or_key_parent(call, call.path["branch"]);
  json view = branch_view(call, timeline);
  const std::string path = clients::timeline_path({call.project().id, timeline.id}) + "/size";
  if (const auto size = clients::call_pageserver(call.cluster.config, "GET", path, nullptr, std::chrono::seconds(2))) {
    view["logical_size"] = clients::number_field(*size, "logical_bytes");
    if (size->value("is_archived", false)) view["current_state"] = "archived";
  }
  if (!call.key.is_restricted() && timeline.branch.expires_at != 0 &&
      or_throw(control::load_catalog(call.cluster, timeline.id)).is_restricted)
    view["belongs_to_another_key"] = true;
  return {{"branch", view}, {"annotation", annotation_view(timeline.branch)}};
}

void submit_branch_creation(Call& call) {
  const Input input = call.body["branch"];
  check_restricted_branch_options(call, input);
  if (input["init_source"].one_of({"parent-data", "schema-only"}) == "schema-only")
    return submit_schema_only_branch(call);
  input["archived"].reject_if_set();
  const json annotation = read_annotation(call.body["annotation_value"]);
  const state::TimelineConfig& parent = call.key.is_restricted()
                                            ? branch_or_key_parent(call, input["parent_id"].text(call.key.branches_of))
                                        : input["parent_id"] ? call.branch(input["parent_id"].text())
                                                             : control::default_branch(call.project());
  const std::string parent_id = parent.branch.id;
  const BranchSource source = choose_source(call, parent, input["parent_lsn"], input["parent_timestamp"]);
  call.submit([&](control::Operation& operation, state::Instant now) {
    or_throw(control::plan_branch(call.project(), operation, source.spec));
    // A protected child of a protected branch keeps its superusers, and only an admin may decide that.
    call.project().timelines.back().branch.is_protected =
        input["protected"].flag() && is_authorized(call, Permission::kAllProjects);
    state::TimelineConfig& timeline = initialize_new_timeline(call, source);
    read_branch_options(call.project(), timeline, input, now);
    claim_branch(call, timeline, now.at);
    check_restricted_lifetime(call, timeline.branch, now.at);
    if (!annotation.empty()) timeline.branch.annotation = json_text(annotation);
    for (const Input& endpoint : call.body["endpoints"].items(10)) plan_endpoint(call, operation, timeline, endpoint);
    plan_id_reservation(call, operation, parent_id);
    read_replaced_branch(call, operation, input, parent_id, now);
  });
}

json changed_branch_response(Call& call) {
  const state::TimelineConfig* timeline = control::find_branch_by_id(call.project(), call.operation.branch_id);
  return timeline == nullptr ? json() : with_operation(call, "branch", branch_view(call, *timeline));
}

// The client of a temporary branch must neither renew nor delete it after someone has chosen to keep it.
void check_expiry_condition(Call& call, const std::string& branch_id, state::Instant now) {
  const Input seconds = call.query["if_expires_within"];
  if (!seconds) return;
  const state::TimelineConfig& timeline = call.branch(branch_id);
  if (timeline.branch.expires_at == 0 || timeline.branch.expires_at > now.at + 1000 * seconds.integer(0, INT32_MAX, 0))
    reject_request(kObjectConflict,
                   fmt::format("the expiry time of branch '{}' was removed or extended, so the branch stays",
                               timeline.branch_name));
}

void update_branch(Call& call, control::Operation& operation, state::Instant now) {
  check_expiry_condition(call, call.path["branch"], now);
  operation.shares = {operation.branch_id = call.branch().branch.id};
  state::TimelineConfig& timeline = call.branch();
  read_branch_options(call.project(), timeline, call.body["branch"].required(), now);
  check_restricted_lifetime(call, timeline.branch, now.at);
}

void make_default(Call& call, control::Operation& operation, state::Instant) {
  operation.shares = {operation.branch_id = call.branch().branch.id};
  // If the current default branch is protected, only an owner key may choose another one, because that redirects the
  // protected branch's clients to the new default.
  authorize(call, Permission::kChange, {.timeline = &control::default_branch(call.project())});
  or_throw(control::set_default_branch(call.project(), call.branch()));
}

void delete_branch(Call& call, control::Operation& operation, state::Instant now) {
  check_expiry_condition(call, call.path["branch"], now);
  const bool is_permanent = call.query["hard_delete"].flag();
  state::TimelineConfig& timeline = is_permanent ? call.any_branch(call.path["branch"]) : call.branch();
  if (is_permanent && timeline.branch.expires_at != 0 && !control::listed_children(call.project(), timeline).empty())
    reject_request(kNotAllowed, "the branch has child branches that need its data, so it cannot be deleted permanently",
                   "Delete its child branches first, or delete it with a recovery period.");
  or_throw(control::save_endpoints_for_recovery(call.cluster, {operation.tenant, timeline.id}));
  or_throw(control::plan_deletion(call.project(), operation, timeline, now));
  timeline.branch.is_purging = is_permanent;
}

void recover_branch(Call& call, control::Operation& operation, state::Instant) {
  state::TimelineConfig& timeline = call.any_branch(call.path["branch"]);
  if (timeline.branch.is_snapshot()) reject_request(kObjectNotFound, "branch not found");
  or_throw(control::plan_recovery(call.project(), operation, timeline));
  or_throw(control::recover_endpoints(call.cluster, {operation.tenant, timeline.id}, operation));
}

json recovered_branch_response(Call& call) {
  json response = changed_branch_response(call);
  response["endpoints"] = endpoint_views(call, planned_endpoints(call));
  return response;
}

void restore_branch(Call& call) {
  const Input lsn = call.body["source_lsn"], time = call.body["source_timestamp"];
  const state::TimelineConfig& from = call.branch(call.body["source_branch_id"].required().text());
  if (from.id == call.branch().id && !lsn && !time)
    lsn.reject("or source_timestamp is required to restore a branch from its own history");
  const BranchSource source = choose_source(call, from, lsn, time);
  or_throw(control::store_current_catalog(call.cluster, {call.project().id, call.branch().id}));
  // Wait longer than usual for the restore to finish before responding. Otherwise a client that does not poll the
  // operation could go on to write to the timeline that is being replaced.
  call.timeout = std::chrono::seconds(8);
  call.submit([&](control::Operation& operation, state::Instant now) {
    const TimelineId target = call.branch().id;
    or_reject(control::plan_restore(call.project(), operation, target, source.spec,
                                    call.body["preserve_under_name"].text(), now));
    initialize_new_timeline(call, source, target);
  });
}

// Starts the ancestor's primary, so that the stored passwords can be compared with PostgreSQL's. This is needed for
// passwords that the control plane has not yet seen in PostgreSQL, and that have no LSN. A branch from a past point
// may get such a password only if PostgreSQL confirms that it is still current. If the primary cannot start, the new
// branch does not get the stored password.
void wake_to_check_passwords(Call& call, const state::TimelineConfig& ancestor) {
  const std::optional<state::Endpoint> primary = call.find_primary(ancestor);
  if (!primary) return;
  // Use a second Cluster, because a start reloads the configuration that the caller holds references into.
  state::Cluster other = or_throw(state::Cluster::open());
  (void)control::wake_endpoint(other, primary->name);
}

}  // namespace

void read_branch_options(state::TenantConfig& tenant, state::TimelineConfig& timeline, const Input& input,
                         state::Instant now) {
  constexpr int64_t kTtlSecondsMax = 365 * 86'400;
  const Input time = input["expires_at"], ttl = input["ttl_seconds"];
  if (ttl && (time || time.is_null())) ttl.reject("cannot be combined with expires_at");
  const state::UnixMillis expires_at =
      ttl ? now.at + 1000 * ttl.integer(1, kTtlSecondsMax, 0) : time.expiry(timeline.branch.expires_at);
  or_reject(control::rename_branch(tenant, timeline, input["name"].text(timeline.branch_name)));
  or_reject(
      control::set_lifetime(tenant, timeline, input["protected"].flag(timeline.branch.is_protected), expires_at, now));
  timeline.branch.updated_at = now.at;
}

void read_replaced_branch(Call& call, control::Operation& operation, const Input& input, const std::string& source_id,
                          state::Instant now) {
  const Input id = input["replaces"];
  if (!id) return;
  if (input["name"]) id.reject("cannot be combined with name, because the new branch gets the name of the old one");
  const state::TimelineConfig& old = call.branch(id.text());
  authorize(call, Permission::kChange, {.timeline = &old});
  check_expiry_condition(call, id.text(), now);
  if (old.branch.id == source_id)
    reject_request(
        kNotAllowed,
        fmt::format("branch '{}' cannot be replaced, because it is the parent of the new branch", old.branch_name),
        "Choose another name, or restore the branch.");
  or_throw(control::plan_replacement(call.project(), operation, old));
  or_throw(control::save_endpoints_for_recovery(call.cluster, {operation.tenant, old.id}));
  call.audit_details["replaces"] = old.branch.id;
}

json read_annotation(const Input& input) {
  const json annotation = input.string_map();
  if (json_text(annotation).size() > 4096) input.reject("must not be larger than 4096 bytes");
  return annotation;
}

clients::PointInTime read_point_in_time(const Input& lsn, const Input& time) {
  if (lsn && time) lsn.reject("cannot be combined with a timestamp");
  time.time();  // Rejects a value that is not RFC 3339.
  return {lsn.text(), time.text()};
}

BranchSource choose_source(Call& call, const state::TimelineConfig& ancestor, const Input& lsn, const Input& time) {
  const clients::PointInTime moment = read_point_in_time(lsn, time);
  if (lsn && lsn.text().empty()) lsn.reject("must not be empty");
  if (ancestor.creation || ancestor.branch.is_closed)
    reject_request(kObjectLocked, "the source branch is being created or restored", "Try again later.");
  // Check the API key's permission before sending any request to storage.
  authorize(call, Permission::kCopyBranch, {.timeline = &ancestor});
  // Load the roles and databases before choosing the branch point, so that every change that they record as applied
  // lies before that point.
  control::Catalog stored = or_throw(control::load_catalog(call.cluster, ancestor.id));
  control::Catalog catalog = or_throw(control::observe_catalog(call.cluster, {call.project().id, ancestor.id}));
  if ((lsn || time) && control::has_unseen_verifier(catalog)) {
    wake_to_check_passwords(call, ancestor);
    catalog = or_throw(control::observe_catalog(call.cluster, {call.project().id, ancestor.id}));
  }
  const state::ClusterConfig& config = call.cluster.config;
  const TenantId tenant = call.project().id;
  const state::UnixMillis source_time = ancestor.branch.has_source && !lsn ? clients::source_time(ancestor.id) : 0;
  const Result<clients::BranchPoint> point = clients::choose_branch_point(config, tenant, ancestor, moment);
  if (!point) throw control::branch_point_error(config, tenant, point.error());
  return {{random_id<TimelineId>(), point->ancestor_id, {std::nullopt, point->lsn, point->exact}},
          std::move(stored),
          std::move(catalog),
          time.time(source_time)};
}

state::TimelineConfig& initialize_new_timeline(Call& call, const BranchSource& source,
                                               std::optional<TimelineId> replaced) {
  state::TenantConfig& tenant = call.project();
  authorize(call, Permission::kCopyBranch,
            {.timeline = tenant.find_timeline(source.spec.ancestor), .lsn = source.spec.creation.ancestor_lsn});
  const TimelineId ancestor = source.spec.ancestor;
  if (source.catalog != source.stored && or_throw(control::load_catalog(call.cluster, ancestor)) == source.stored)
    control::stage_catalog(call.cluster, tenant.id, *tenant.find_timeline(ancestor), source.catalog);
  or_throw(control::inherit_catalog(
      call.cluster, tenant, tenant.timelines.back(), source.catalog, replaced,
      call.key.is_restricted() ? control::TimelineUser::kRestrictedKey : control::TimelineUser::kSameAsAncestor));
  if (source.time != 0) tenant.timelines.back().forked_at = source.time;
  return tenant.timelines.back();
}

json new_branch_response(Call& call) {
  const state::TimelineConfig& timeline = call.branch(call.operation.branch_id);
  control::Catalog catalog = or_throw(control::load_catalog(call.cluster, timeline.id));
  const std::vector<state::Endpoint> endpoints = planned_endpoints(call);
  json response = with_operation(call, "branch", branch_view(call, timeline));
  response.update(catalog_view(timeline, catalog));
  response["endpoints"] = endpoint_views(call, endpoints);
  for (const state::Endpoint& endpoint : endpoints) {
    if (!call.operation.is_open()) call.engine.start_in_background(endpoint.name, call.operation);
    for (const auto& [name, database] : catalog.databases) {
      if (const auto password = reveal_stored_password(call, database.owner, catalog.roles[database.owner]))
        response["connection_uris"].push_back(connection_view(call, endpoint, database.owner, *password, name));
    }
  }
  return response;
}

Routes branch_routes() {
  using enum Permission;
  return {
      {"GET", "P/branches", kRead, list_branches},
      {"GET", "P/branches/count", kRead, [](Call& call) { return json{{"count", matching_branches(call).size()}}; }},
      {"POST", "P/branches", kChange, created_branch_response, submit_branch_creation, 201},
      {"GET", "B", kRead, get_branch},
      {"PATCH", "B", kChange, changed_branch_response, submit_plan<update_branch>},
      {"DELETE", "B", kChange, changed_branch_response, submit_plan<delete_branch>},
      {"POST", "B/set_as_default", kChange, changed_branch_response, submit_plan<make_default>},
      {"POST", "B/restore", kChange, changed_branch_response, restore_branch},
      {"POST", "B/recover", kChange, recovered_branch_response, submit_plan<recover_branch>},
  };
}

}  // namespace helium::api
