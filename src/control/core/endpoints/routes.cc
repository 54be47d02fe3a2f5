#include "control/core/endpoints/routes.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <atomic>
#include <fstream>

#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"
#include "common/state/config.h"
#include "common/state/error_codes.h"
#include "common/state/release.h"
#include "common/wire/proxy_link.h"
#include "common/wire/route.h"
#include "control/core/computes/assignments.h"
#include "control/core/operations/operation_store.h"
#include "control/core/operations/pending_work.h"
#include "control/core/tokens/token_records.h"
#include "control/store/endpoint_records.h"
#include "control/store/history_timelines.h"
#include "control/core/catalog/catalog.h"
#include "common/state/source_endpoints.h"

namespace helium::control {
namespace {

namespace fs = std::filesystem;

fs::path routes_dir(const state::Cluster& cluster) { return cluster.dir() / wire::kRoutesDir; }

// Returns true if the directory of the proxy's route files exists. helium_control creates it when it first runs.
bool has_routes(const state::Cluster& cluster) { return ::access(routes_dir(cluster).c_str(), F_OK) == 0; }

// Creates the routes directory. Its files are world-readable, for a proxy that has dropped root privileges. The parent
// directory keeps all other users out.
Status make_routes_dir(const state::Cluster& cluster) {
  HELIUM_TRY(make_dirs(routes_dir(cluster)));
  return ::chmod(routes_dir(cluster).parent_path().c_str(), 0700) == 0
             ? Status()
             : fail_errno("set the permissions of directory 'run'", errno);
}

// Routes are not synced, and their format may change. This text identifies the conditions under which they stay valid.
std::string routes_revision_prefix(const state::Cluster& cluster) {
  struct stat database{};
  ::stat((cluster.dir() / "control.db").c_str(), &database);
  std::string boot_id;
  std::ifstream("/proc/sys/kernel/random/boot_id") >> boot_id;
  return fmt::format("{} {} {} ", boot_id, state::own_release().name, database.st_ino);
}

fs::path routes_revision_file(const state::Cluster& cluster) { return routes_dir(cluster) / ".revision"; }

bool uses_routes_revision(const state::Cluster& cluster) {
  return !cluster.config.has_network() && cluster.config.tenants.size() > kTenantsCheckedAtStartMax;
}

Status replace_route(const fs::path& file, const std::string& text) {
  if (read_text_file(file) == text) return {};
  const fs::path temporary = file.parent_path() / ".new";
  HELIUM_ASSIGN(const Fd out, open_file(temporary, O_CREAT | O_TRUNC | O_WRONLY, 0600));
  ::fchmod(out.get(), 0644);
  HELIUM_TRY(pwrite_all(out, as_bytes(text), 0));
  return ::rename(temporary.c_str(), file.c_str()) == 0 ? Status() : fail_errno("rename the route file", errno);
}

// Returns what the tenant's unfinished operations still have to do. If they cannot be read, returns an empty result
// instead of an error, because routes must be published anyway for any client to connect.
PendingWork pending_work_of(const state::Cluster& cluster, const TenantId& tenant) {
  return load_pending_work(cluster, tenant).value_or(PendingWork());
}

// Returns the timeline's registered endpoints, and those that an operation is about to register.
std::vector<Endpoint> routed_endpoints(const state::TimelineConfig& timeline, const std::vector<Endpoint>& registered,
                                       const PendingWork& pending) {
  std::vector<Endpoint> endpoints;
  for (const Endpoint& endpoint : registered) {
    if (endpoint.timeline == timeline.id && !endpoint.is_point_in_time) endpoints.push_back(endpoint);
  }
  for (const Endpoint& endpoint : pending.endpoints) {
    if (endpoint.branch_id != timeline.branch.id || endpoint.mode == EndpointMode::kStatic) continue;
    if (std::ranges::count(endpoints, endpoint.name, &Endpoint::name) == 0)
      endpoints.emplace_back(endpoint).set_branch(timeline);
  }
  return endpoints;
}

// Returns false if a route could not be written.
bool publish_timeline(const state::Cluster& cluster, const state::TenantConfig& tenant,
                      const state::TimelineConfig& timeline, const std::vector<Endpoint>& registered,
                      const PendingWork& pending) {
  const std::vector<Endpoint> endpoints = routed_endpoints(timeline, registered, pending);
  const Endpoint* primary = primary_among(endpoints, timeline.id);
  // A static endpoint on a history timeline is reachable under the rules of the branch whose history that is.
  const state::Branch& branch = state::current_timeline_of(tenant, timeline).branch;
  wire::Route route{
      .project = to_string(tenant.id),
      .branch = branch.id,
      .timeline = to_string(timeline.id),
      .roles_from = primary ? primary->id() : "",
      .allowed_ips = tenant.project.settings.allowed_ips_of_branch(branch.is_protected),
      .disabled = primary && primary->api_settings.is_disabled,
      .gated = timeline.awaits_catalog || timeline.branch.is_closed || pending.replaced.contains(timeline.id),
      .pg_version = timeline.pg_version,
      .past_for_all_roles = tenant.project.settings.point_in_time_access == "all_roles"};
  route.tokens = load_token_access(cluster, tenant.id, timeline).value_or(wire::TokenAccess());
  if (primary) route.node = node_of(cluster.config, *primary);
  if (const auto names = pending.names.find(timeline.branch.id); names != pending.names.end()) {
    for (const std::string& name : names->second.roles) route.pending_roles.push_back(wire::hex_name(name));
    for (const std::string& name : names->second.databases) route.pending_databases.push_back(wire::hex_name(name));
  }
  bool is_complete = true;
  const auto put = [&](const std::string& id) {
    if (tenant.project.deleted || !branch.is_listed()) return remove_route(cluster, id);
    const Status written = replace_route(routes_dir(cluster) / (id + ".json"), wire::encode_route(route));
    if (written) return;
    is_complete = false;
    print_progress("could not publish the route of {}, so the proxy rejects its clients for now: {}", id,
                   written.error().full_text());
    remove_route(cluster, id);
  };
  if (!primary && timeline.branch.has_source) {
    route.node = cluster.config.own_node;  // Point-in-time endpoints run on the leader.
    const Catalog catalog = load_catalog(cluster, timeline.id).value_or(Catalog());
    for (const auto& [name, role] : catalog.roles)
      if (catalog.adoption.is_pending && !role.verifier.empty())
        route.roles[wire::hex_name(name)] = {role.oid, role.verifier};
  }
  if (primary || !route.roles.empty()) put(timeline.branch.id);
  // Without a primary, there are no roles to authenticate point-in-time clients against.
  else
    remove_route(cluster, timeline.branch.id);
  route.roles.clear();
  const bool is_branch_gated = route.gated;
  for (const Endpoint& endpoint : endpoints) {
    route.gated = is_branch_gated || is_being_moved(cluster, endpoint.name);
    route.dir = endpoint.name;
    route.node = node_of(cluster.config, endpoint);
    route.roles_from = primary && endpoint.mode != EndpointMode::kStatic ? primary->id() : endpoint.id();
    // The relay needs these routes to connect a follower to its target primary. The proxy admits no client to them.
    route.disabled = endpoint.api_settings.is_disabled || state::serves_source(endpoint);
    put(endpoint.id());
  }
  return is_complete;
}

std::atomic<bool> has_failed_route_reads = false;

// Removes the routes of a timeline, or of the whole tenant if `id` has no timeline, because their rules may be
// outdated. It searches the route files, because reading the endpoints has failed with `cause`.
void remove_routes_after_failed_read(const state::Cluster& cluster, const TenantTimelineId& id, const Error& cause) {
  print_progress("could not publish routes of tenant {}, so the proxy rejects their clients for now: {}",
                 to_string(id.tenant), cause.full_text());
  has_failed_route_reads = true;
  std::error_code error;
  for (fs::directory_iterator entry(routes_dir(cluster), error), end; !error && entry != end; entry.increment(error)) {
    const auto route = wire::parse_route(read_text_file(entry->path()).value_or(""));
    if (route && route->project == to_string(id.tenant) &&
        (!id.timeline.is_valid() || route->timeline == to_string(id.timeline)))
      remove_route(cluster, entry->path().stem());
  }
}

// Publishes all routes of a tenant, and adds their ids to `ids`. Returns false if one could not be written.
bool publish_tenant(const state::Cluster& cluster, const state::TenantConfig& tenant, std::set<std::string>& ids) {
  std::map<TimelineId, std::vector<Endpoint>> by_timeline;
  Result<std::vector<Endpoint>> endpoints = endpoints_on(cluster, {tenant.id, {}});
  if (!endpoints) {
    remove_routes_after_failed_read(cluster, {tenant.id, {}}, endpoints.error());
    return false;
  }
  for (Endpoint& endpoint : *endpoints) {
    ids.insert(endpoint.id());
    by_timeline[endpoint.timeline].push_back(std::move(endpoint));
  }
  const PendingWork pending = pending_work_of(cluster, tenant.id);
  for (const Endpoint& endpoint : pending.endpoints) ids.insert(endpoint.id());
  bool is_complete = true;
  for (const state::TimelineConfig& timeline : tenant.timelines) {
    ids.insert(timeline.branch.id);
    is_complete &= publish_timeline(cluster, tenant, timeline, by_timeline[timeline.id], pending);
  }
  return is_complete;
}

// Returns the only timeline whose routes depend on the document. An invalid id stands for all of its tenant.
TimelineId timeline_routed_by(const state::Cluster& cluster, const state::Document& document) {
  if (document.kind == state::kTimelineKind)
    return parse_timeline_id(document.id.substr(document.id.find('/') + 1)).value_or(TimelineId());
  if (document.kind == kAssignmentKind || (document.kind == state::kEndpointKind && !document.body.empty()))
    return find_endpoint(cluster, document.id).value_or(Endpoint()).timeline;
  if (document.kind != kOpenOperationKind) return {};
  const Result<Operation> operation = load_operation(cluster, document.id);
  if (!operation || std::ranges::count(operation->steps, StepKind::kSwap, &Step::kind) > 0) return {};
  return cluster.state().find_branch(operation->branch_id).value_or(TenantTimelineId()).timeline;
}

}  // namespace

bool take_failed_route_reads() { return has_failed_route_reads.exchange(false); }

void remove_route(const state::Cluster& cluster, const std::string& id) {
  ::unlink((routes_dir(cluster) / (id + ".json")).c_str());
}

bool publish_routes(const state::Cluster& cluster, const TenantTimelineId& id) {
  const state::TimelineConfig* timeline = cluster.config.find_timeline(id);
  if (!timeline || !has_routes(cluster)) return true;
  const state::TenantConfig& tenant = *cluster.config.find_tenant(id.tenant);
  const PendingWork pending = pending_work_of(cluster, id.tenant);
  bool is_complete = true;
  for (; timeline != nullptr; timeline = state::predecessor_of(tenant, *timeline)) {
    const Result<std::vector<Endpoint>> endpoints = endpoints_on(cluster, {tenant.id, timeline->id});
    if (!endpoints) remove_routes_after_failed_read(cluster, {tenant.id, timeline->id}, endpoints.error());
    is_complete &= endpoints && publish_timeline(cluster, tenant, *timeline, *endpoints, pending);
  }
  return is_complete;
}

void publish_operation(const state::Cluster& cluster, const Operation& operation) {
  std::set<std::string> branches;
  for (const Endpoint& endpoint : pending_endpoints(operation)) {
    branches.insert(endpoint.branch_id);
    if (operation.has_failed && !find_endpoint(cluster, endpoint.name)) remove_route(cluster, endpoint.id());
  }
  for (const Step& step : operation.steps) {
    if (step.kind == StepKind::kChangeCatalog) branches.insert(operation.branch_id);
    if (step.kind != StepKind::kSwap) continue;
    for (const TimelineId& timeline : {step.timeline, step.other})
      publish_routes(cluster, {operation.tenant, timeline});
  }
  const state::TenantConfig* tenant = cluster.config.find_tenant(operation.tenant);
  if (tenant == nullptr) return;
  for (const state::TimelineConfig& timeline : tenant->timelines) {
    if (branches.contains(timeline.branch.id)) publish_routes(cluster, {tenant->id, timeline.id});
  }
}

Status check_route_is_ready(const state::Cluster& cluster, const std::string& endpoint_id,
                            const Result<Endpoint>& endpoint) {
  if (!endpoint) {
    const bool has_route = ::access((routes_dir(cluster) / (endpoint_id + ".json")).c_str(), F_OK) == 0;
    return has_route ? fail(kObjectLocked, "the endpoint is still being created", "Try again later.") : Status();
  }
  if (!pending_work_of(cluster, endpoint->tenant).replaced.contains(endpoint->timeline)) return {};
  return fail(kObjectLocked, "the endpoint's branch is being restored or upgraded",
              "Try again when that has finished.");
}

void publish_changes(const state::Cluster& cluster, const state::StateChanges& changes) {
  for (const std::string& name : changes.endpoints) {
    const Result<Endpoint> endpoint = find_endpoint(cluster, name);
    if (!endpoint) continue;
    publish_routes(cluster, {endpoint->tenant, endpoint->timeline});
  }
  if (!has_routes(cluster)) return;
  for (const auto& [tenant, before, after] : changes.timelines) {
    if (!after)
      remove_route(cluster, before->branch.id);
    else if (before && (before->branch != after->branch || before->awaits_catalog != after->awaits_catalog))
      publish_routes(cluster, {tenant, after->id});
  }
  for (const TenantId& id : changes.tenants) {
    std::set<std::string> ids;
    if (const state::TenantConfig* tenant = cluster.config.find_tenant(id)) publish_tenant(cluster, *tenant, ids);
  }
}

Status publish_changed_routes(const state::Cluster& cluster, state::Revision& since) {
  if (!has_routes(cluster)) return publish_all_routes(cluster);
  HELIUM_ASSIGN(const state::RecordChanges changes,
                cluster.state().records().changes_since(
                    since, {state::kTenantKind, state::kTimelineKind, state::kEndpointKind, kOpenOperationKind,
                            kAssignmentKind, kJwksKind, kJwksKeysKind, kDataApiKind}));
  std::set<TenantTimelineId> changed;
  for (const std::vector<state::Document>* documents : {&changes.removed, &changes.written}) {
    for (const state::Document& document : *documents) {
      const TenantId tenant = parse_tenant_id(document.owner).value_or(TenantId());
      if (!changed.contains({tenant, {}})) changed.insert({tenant, timeline_routed_by(cluster, document)});
    }
  }
  bool is_complete = true;
  for (const TenantTimelineId& id : changed) {
    if (!id.timeline.is_valid()) is_complete &= publish_project_routes(cluster, id.tenant);
    if (!changed.contains({id.tenant, {}})) is_complete &= publish_routes(cluster, id);
  }
  if (is_complete) since = changes.revision;
  return {};
}

Status publish_all_routes(const state::Cluster& cluster) {
  HELIUM_TRY(make_routes_dir(cluster));
  std::set<std::string> known_ids;
  bool is_complete = true;
  for (const state::TenantConfig& tenant : cluster.config.tenants)
    is_complete &= publish_tenant(cluster, tenant, known_ids);
  std::error_code error;
  for (fs::directory_iterator entry(routes_dir(cluster), error), end; !error && entry != end; entry.increment(error)) {
    if (const std::string id = entry->path().stem(); !known_ids.contains(id)) remove_route(cluster, id);
  }
  save_routes_revision(cluster, is_complete ? cluster.state().loaded_revision() : 0);
  return {};
}

Status publish_routes_at_start(const state::Cluster& cluster) {
  const std::string prefix = routes_revision_prefix(cluster),
                    saved = read_text_file(routes_revision_file(cluster)).value_or("");
  state::Revision since = saved.starts_with(prefix) ? std::atoll(saved.c_str() + prefix.size()) : 0;
  if (!uses_routes_revision(cluster) || since <= 0 || since > cluster.state().loaded_revision())
    return publish_all_routes(cluster);
  return publish_changed_routes(cluster, since);
}

void save_routes_revision(const state::Cluster& cluster, state::Revision revision) {
  if (uses_routes_revision(cluster))
    (void)replace_route(routes_revision_file(cluster), routes_revision_prefix(cluster) + std::to_string(revision));
}

bool publish_project_routes(const state::Cluster& cluster, const TenantId& id) {
  std::set<std::string> ids;
  const state::TenantConfig* tenant = cluster.config.find_tenant(id);
  return tenant == nullptr || publish_tenant(cluster, *tenant, ids);
}

Result<Fd> listen_for_proxy(const state::Cluster& cluster, const char* name) {
  HELIUM_TRY(make_routes_dir(cluster));
  HELIUM_ASSIGN(const Fd dir, open_file(routes_dir(cluster), O_PATH));
  HELIUM_ASSIGN(Fd listener, listen_in(dir, name));
  if (::fchmodat(dir.get(), name, 0666, 0) != 0)
    return fail_errno(fmt::format("set the permissions of {}", name), errno);
  return listener;
}

Status change_token_records(state::Cluster& cluster, const TenantId& tenant,
                            const std::function<void()>& stage_changes) {
  return cluster.update(
      [&](state::ClusterConfig& config) -> Status {
        if (config.find_tenant(tenant) != nullptr) stage_changes();
        return {};
      },
      [&](const Status& stored) {
        if (stored) publish_changes(cluster, {.tenants = {tenant}});
      });
}

}  // namespace helium::control
