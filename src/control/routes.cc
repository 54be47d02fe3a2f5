#include "control/routes.h"

#include <fcntl.h>
#include <sys/stat.h>

#include "cluster/output.h"
#include "control/documents.h"
#include "io/durable_file.h"
#include "io/unix_socket.h"
#include "wire/route.h"

namespace helium::control {
namespace {

namespace fs = std::filesystem;
using nlohmann::json;

fs::path routes_folder(const Cluster& cluster) { return cluster.folder() / wire::kRoutesFolder; }

// Not before helium_control has run once.
bool has_routes(const Cluster& cluster) { return ::access(routes_folder(cluster).c_str(), F_OK) == 0; }

// What lies in it is open to all, for a proxy that has stepped down from root; the folder above keeps everybody else out.
Status make_routes_folder(const Cluster& cluster) {
  HELIUM_TRY(make_folders(routes_folder(cluster)));
  return ::chmod(routes_folder(cluster).parent_path().c_str(), 0700) == 0 ? Status() : fail_errno("close 'run' to others", errno);
}

Status replace_route(const fs::path& file, const std::string& text) {
  if (read_text_file(file) == text) return {};
  const fs::path temporary = file.parent_path() / ".new";
  HELIUM_ASSIGN(const Fd out, open_file(temporary, O_CREAT | O_TRUNC | O_WRONLY, 0600));
  ::fchmod(out.get(), 0644);
  HELIUM_TRY(pwrite_all(out, as_bytes(text), 0));
  return ::rename(temporary.c_str(), file.c_str()) == 0 ? Status() : fail_errno("rename", errno);
}

json allowed_ips(const Project& project, const Branch& branch) {
  if (project.settings.empty()) return json::array();
  json rule = json::parse(project.settings)["settings"]["allowed_ips"];
  return rule["ips"].is_null() || (rule["protected_branches_only"] == true && !branch.is_protected) ? json::array() : rule["ips"];
}

void publish_timeline(const Cluster& cluster, const TenantConfig& tenant, const TimelineConfig& timeline,
                      const std::vector<Endpoint>& endpoints) {
  const Endpoint* primary = primary_among(endpoints, timeline.id);
  wire::Route route{.project = to_string(tenant.id),
                    .branch = timeline.branch.id,
                    .timeline = to_string(timeline.id),
                    .roles_from = primary ? primary->id() : "",
                    .allowed_ips = allowed_ips(tenant.project, timeline.branch).get<std::vector<std::string>>(),
                    .gated = timeline.awaits_catalog || timeline.branch.is_closed};
  const auto put = [&](const std::string& id) {
    if (tenant.project.deleted || !timeline.branch.is_listed()) return close_route(cluster, id);
    const Status written = replace_route(routes_folder(cluster) / (id + ".json"), wire::encode_route(route));
    if (written) return;
    tell("the proxy does not know {} for now: {}", id, written.error().message);
    close_route(cluster, id);
  };
  if (primary) put(timeline.branch.id);
  else close_route(cluster, timeline.branch.id);  // nobody could say who may read its past
  for (const Endpoint& endpoint : endpoints) {
    if (endpoint.timeline != timeline.id || endpoint.is_for_proxy) continue;
    route.folder = endpoint.name;
    route.roles_from = primary && endpoint.mode != EndpointMode::kStatic ? primary->id() : endpoint.id();
    route.disabled = endpoint.service.is_disabled;
    put(endpoint.id());
  }
}

}  // namespace

void close_route(const Cluster& cluster, const std::string& id) { ::unlink((routes_folder(cluster) / (id + ".json")).c_str()); }

void publish_routes(const Cluster& cluster, const TenantTimelineId& id) {
  const TimelineConfig* timeline = cluster.config.find_timeline(id);
  if (timeline && has_routes(cluster))
    publish_timeline(cluster, *cluster.config.find_tenant(id.tenant), *timeline, endpoints_on(cluster, id));
}

void publish_changes(const Cluster& cluster, const StateChanges& changes) {
  if (!has_routes(cluster)) return;
  for (const auto& [tenant, before, after] : changes.timelines) {
    if (!after) close_route(cluster, before->branch.id);
    else if (before && (before->branch != after->branch || before->awaits_catalog != after->awaits_catalog))
      publish_routes(cluster, {tenant, after->id});
  }
  for (const TenantId& id : changes.tenants) {
    const TenantConfig* tenant = cluster.config.find_tenant(id);
    if (tenant == nullptr) continue;
    const std::vector<Endpoint> endpoints = endpoints_on(cluster, {id, {}});
    for (const TimelineConfig& timeline : tenant->timelines) publish_timeline(cluster, *tenant, timeline, endpoints);
  }
}

Status publish_all_routes(const Cluster& cluster) {
  HELIUM_TRY(make_routes_folder(cluster));
  const std::vector<Endpoint> endpoints = load_endpoints(cluster);
  std::set<std::string> known;
  for (const Endpoint& endpoint : endpoints) known.insert(endpoint.id());
  for (const TenantConfig& tenant : cluster.config.tenants) {
    for (const TimelineConfig& timeline : tenant.timelines) {
      known.insert(timeline.branch.id);
      publish_timeline(cluster, tenant, timeline, endpoints);
    }
  }
  std::error_code error;
  for (fs::directory_iterator entry(routes_folder(cluster), error), end; !error && entry != end; entry.increment(error)) {
    if (const std::string id = entry->path().stem(); !known.contains(id)) close_route(cluster, id);
  }
  return {};
}

Result<Fd> listen_for_wakes(const Cluster& cluster) {
  HELIUM_TRY(make_routes_folder(cluster));
  HELIUM_ASSIGN(const Fd folder, open_file(routes_folder(cluster), O_PATH));
  HELIUM_ASSIGN(Fd listener, listen_in(folder, wire::kWakeSocket));
  if (::fchmodat(folder.get(), wire::kWakeSocket, 0666, 0) != 0) return fail_errno("open the socket to the proxy", errno);
  return listener;
}

}  // namespace helium::control
