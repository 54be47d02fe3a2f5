// Handlers for branches.
#include "common/auth/base64.h"
#include "control/core/operations/effects.h"
#include "control/core/storage_errors.h"
#include "control/api/handlers/protection.h"
#include "control/api/views.h"
#include "control/clients/branch_point.h"
#include "control/clients/pageserver_call.h"

namespace helium::control_api {
namespace {

void check_branch_quota(Call& call) {
  const uint32_t limit = call.cluster.config.control.branches_max;
  if (std::ranges::count_if(call.project().timelines, [](const auto& each) { return !each.branch.deleted; }) > limit)
    refuse(kNotAllowed, fmt::format("the project has reached its limit of {} branches and snapshots", limit), "Delete one first.");
}

std::vector<const TimelineConfig*> searched_branches(Call& call) {
  const std::string search = call.query["search"].text();
  const bool with_deleted = call.query["include_deleted"].flag();
  std::vector<const TimelineConfig*> found;
  for (const TimelineConfig& each : call.project().timelines) {
    const Branch& branch = each.branch;
    if (branch.is_snapshot() || branch.is_purging || (branch.deleted && !with_deleted)) continue;
    if (each.branch_name.contains(search) || branch.id.contains(search) || branch.label.contains(search)) found.push_back(&each);
  }
  return found;
}

// The cursor is the sort key of a page's last branch, so no branch is skipped when others are created or deleted.
json list_branches(Call& call) {
  const std::string by = call.query["sort_by"].one_of({"updated_at", "created_at", "name"});
  const std::string order = call.query["sort_order"].one_of({"desc", "asc"});
  const std::optional<Bytes> cursor = auth::from_base64(call.query["cursor"].text(), auth::Base64::kUrl);
  if (!cursor) call.query["cursor"].reject("must be the pagination.next value of an earlier response");
  const size_t limit = call.query["limit"].integer(1, 10'000, INT32_MAX);
  const auto comes_before = [&](std::string_view a, std::string_view b) { return order == "asc" ? a < b : b < a; };
  std::map<std::string, const TimelineConfig*, decltype(comes_before)> sorted(comes_before);
  for (const TimelineConfig* each : searched_branches(call)) {
    const Branch& branch = each->branch;
    sorted[by == "name" ? each->branch_name
                        : fmt::format("{:015}{}", by == "created_at" ? branch.created_at : branch.updated_at, branch.id)] = each;
  }
  json answer{{"annotations", json::object()}, {"pagination", {{"sort_by", by}, {"sort_order", order}}}};
  std::vector<const TimelineConfig*> page;
  auto at = cursor->empty() ? sorted.begin() : sorted.upper_bound(std::string(as_text(*cursor)));
  for (; at != sorted.end() && page.size() < limit; ++at) {
    const Branch& branch = page.emplace_back(at->second)->branch;
    if (!branch.annotation.empty()) answer["annotations"][branch.id] = annotation_view(branch);
  }
  if (at != sorted.end()) answer["pagination"]["next"] = auth::to_base64(as_bytes(std::prev(at)->first), auth::Base64::kUrl);
  answer["branches"] = branch_views(call, page);
  return answer;
}

json get_branch(Call& call) {
  const TimelineConfig& timeline = call.branch();
  json view = branch_view(call, timeline);
  const std::string path = timeline_path({call.project().id, timeline.id}) + "/size";
  if (const auto size = call_pageserver(call.cluster.config, "GET", path, nullptr, std::chrono::seconds(2))) {
    view["logical_size"] = number_field(*size, "logical_bytes");
    if (size->value("is_archived", false)) view["current_state"] = "archived";
  }
  return {{"branch", view}, {"annotation", annotation_view(timeline.branch)}};
}

void read_branch_options(TenantConfig& tenant, TimelineConfig& timeline, const Input& wanted, Instant now) {
  const UnixMillis expires_at = wanted["expires_at"].is_null() ? 0 : wanted["expires_at"].time(timeline.branch.expires_at);
  must(made_public(rename_branch(tenant, timeline, wanted["name"].text(timeline.branch_name))));
  must(made_public(
      set_lifetime(tenant, timeline, wanted["protected"].flag(timeline.branch.is_protected), expires_at, now)));
  timeline.branch.updated_at = now.at;
}

void create_branch_order(Call& call) {
  const Input wanted = call.body["branch"];
  wanted["init_source"].one_of({"parent-data"});
  wanted["archived"].unsupported();
  const json annotation = call.body["annotation_value"].texts();
  if (json_text(annotation).size() > 4096) call.body["annotation_value"].reject("must not be larger than 4096 bytes");
  const TimelineConfig& parent = wanted["parent_id"] ? call.branch(wanted["parent_id"].text()) : default_branch(call.project());
  const Source source = choose_source(call, parent, wanted["parent_lsn"], wanted["parent_timestamp"]);
  call.submit([&](Operation& operation, Instant now) {
    must(order_branch(call.project(), operation, source.offshoot));
    TimelineConfig& timeline = admit_timeline(call, source);
    read_branch_options(call.project(), timeline, wanted, now);
    if (!annotation.empty()) timeline.branch.annotation = json_text(annotation);
    for (const Input& endpoint : call.body["endpoints"].items(10)) order_endpoint(call, operation, timeline, endpoint);
  });
}

json changed_branch_answer(Call& call) {
  const TimelineConfig* timeline = timeline_of(call.project(), call.operation.branch_id);
  return timeline == nullptr ? json() : with_operation(call, "branch", branch_view(call, *timeline));
}

void update_branch(Call& call) {
  call.submit([&](Operation& operation, Instant now) {
    operation.shares = {operation.branch_id = call.branch().branch.id};
    read_branch_options(call.project(), call.branch(), call.body["branch"].required(), now);
  });
}

void make_default(Call& call) {
  call.submit([&](Operation& operation, Instant) {
    operation.shares = {operation.branch_id = call.branch().branch.id};
    // Clients of the current default branch would be redirected.
    require_owner_if_protected(call, default_branch(call.project()));
    must(set_default_branch(call.project(), call.branch()));
  });
}

void delete_branch(Call& call) {
  call.submit([&](Operation& operation, Instant now) {
    const bool for_good = call.query["hard_delete"].flag();
    TimelineConfig& timeline = for_good ? call.any_branch(call.path["branch"]) : call.branch();
    remember_endpoints(call.cluster, {operation.tenant, timeline.id});
    must(order_deletion(call.project(), operation, timeline, now));
    timeline.branch.is_purging = for_good;
  });
}

void recover_branch(Call& call) {
  call.submit([&](Operation& operation, Instant) {
    TimelineConfig& timeline = call.any_branch(call.path["branch"]);
    if (timeline.branch.is_snapshot()) refuse(kNoSuchObject, "branch not found");
    must(order_recovery(call.project(), operation, timeline));
    check_branch_quota(call);
    must(recover_endpoints(call.cluster, {operation.tenant, timeline.id}, operation));
  });
}

json recovered_branch_answer(Call& call) {
  json answer = changed_branch_answer(call);
  answer["endpoints"] = endpoint_views(call, ordered_endpoints(call));
  return answer;
}

void restore_branch(Call& call) {
  const Input lsn = call.body["source_lsn"], time = call.body["source_timestamp"];
  const TimelineConfig& from = call.branch(call.body["source_branch_id"].required().text());
  if (&from == &call.branch() && !lsn && !time) lsn.reject("or source_timestamp is required to restore a branch from its own history");
  const Source source = choose_source(call, from, lsn, time);
  // Wait longer, because a client that does not poll the operation would write to the timeline that is being replaced.
  call.patience = std::chrono::seconds(8);
  call.submit([&](Operation& operation, Instant now) {
    const TimelineId target = call.branch().id;
    must(made_public(order_restore(call.project(), operation, target, source.offshoot,
                                   call.body["preserve_under_name"].text(), now)));
    admit_timeline(call, source, target);
  });
}

// Wakes the ancestor's primary to check its passwords. An earlier release did not record the LSN at which a password
// was set. Only PostgreSQL can confirm that the stored one is still the newest, and may therefore be given to a branch
// in the past. If the primary cannot start, the stored password is not applied.
void wake_to_check_passwords(Call& call, const TimelineConfig& ancestor) {
  const std::vector<Endpoint> endpoints = call.endpoints_of(ancestor);
  const Endpoint* primary = primary_among(endpoints, ancestor.id);
  if (primary == nullptr) return;
  // Use a second Cluster, because a start reloads the configuration that the caller holds references into.
  Cluster other = must(Cluster::open());
  (void)wake_endpoint(other, primary->name);
}

}  // namespace

Source choose_source(Call& call, const TimelineConfig& ancestor, const Input& lsn, const Input& time) {
  if (lsn && time) lsn.reject("cannot be combined with a timestamp");
  if (lsn && lsn.text().empty()) lsn.reject("must not be empty");
  time.time();  // Rejects a value that is not RFC 3339.
  if (ancestor.creation || ancestor.branch.is_closed) refuse(kLocked, "the source branch is being created or restored", "Try again later.");
  check_may_copy(call, ancestor, ancestor.start_lsn);  // Check this before any request to storage.
  // Load this before choosing the branch point, so that every change it lists as done precedes that point.
  Catalog stored = must(load_catalog(call.cluster, ancestor.id));
  Catalog catalog = must(observe_catalog(call.cluster, {call.project().id, ancestor.id}));
  if ((lsn || time) && has_unseen_verifier(catalog)) {
    wake_to_check_passwords(call, ancestor);
    catalog = must(observe_catalog(call.cluster, {call.project().id, ancestor.id}));
  }
  const ClusterConfig& config = call.cluster.config;
  const TenantId tenant = call.project().id;
  const Result<BranchPoint> point = choose_branch_point(config, tenant, ancestor, {lsn.text(), time.text()});
  if (!point) throw branch_point_error(config, tenant, point.error());
  return {{random_id<TimelineId>(), ancestor.id, {std::nullopt, point->lsn, point->exact}},
          std::move(stored), std::move(catalog)};
}

TimelineConfig& admit_timeline(Call& call, const Source& source, std::optional<TimelineId> replaced) {
  check_branch_quota(call);
  TenantConfig& tenant = call.project();
  check_may_copy(call, *tenant.find_timeline(source.offshoot.ancestor), source.offshoot.creation.ancestor_lsn);
  const TimelineId ancestor = source.offshoot.ancestor;
  if (source.catalog != source.stored && must(load_catalog(call.cluster, ancestor)) == source.stored)
    stage_catalog(call.cluster, tenant.id, *tenant.find_timeline(ancestor), source.catalog);
  must(inherit_catalog(call.cluster, tenant, tenant.timelines.back(), source.catalog, replaced));
  return tenant.timelines.back();
}

json new_branch_answer(Call& call) {
  const TimelineConfig& timeline = call.branch(call.operation.branch_id);
  Catalog catalog = must(load_catalog(call.cluster, timeline.id));
  const std::vector<Endpoint> endpoints = ordered_endpoints(call);
  json answer = with_operation(call, "branch", branch_view(call, timeline));
  answer.update(catalog_view(timeline, catalog));
  answer["endpoints"] = endpoint_views(call, endpoints);
  for (const Endpoint& endpoint : endpoints) {
    if (!call.operation.is_open()) call.engine.start_soon(endpoint.name);
    for (const auto& [name, database] : catalog.databases) {
      if (const auto password = password_of(call, database.owner, catalog.roles[database.owner]))
        answer["connection_uris"].push_back(connection_view(call, endpoint, database.owner, *password, name));
    }
  }
  return answer;
}

Routes branch_routes() {
  return {
      {"GET", "P/branches", list_branches},
      {"GET", "P/branches/count", [](Call& call) { return json{{"count", searched_branches(call).size()}}; }},
      {"POST", "P/branches", new_branch_answer, create_branch_order, 201},
      {"GET", "B", get_branch},
      {"PATCH", "B", changed_branch_answer, update_branch},
      {"DELETE", "B", changed_branch_answer, delete_branch},
      {"POST", "B/set_as_default", changed_branch_answer, make_default},
      {"POST", "B/restore", changed_branch_answer, restore_branch},
      {"POST", "B/recover", recovered_branch_answer, recover_branch},
  };
}

}  // namespace helium::control_api
