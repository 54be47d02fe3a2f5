// Implements `helium connection-string`, and starts the endpoint for `helium psql`.

#include "common/base/output.h"
#include "common/base/text/json.h"
#include "common/base/text/percent_encoding.h"
#include "common/state/endpoint.h"
#include "common/state/names.h"
#include "control/admin/commands.h"
#include "control/clients/timelines.h"
#include "control/core/branch_rules.h"
#include "control/core/computes/node_calls.h"
#include "control/store/endpoint_records.h"
#include "control/store/etcd/replica.h"
#include "node/endpoints/agents.h"

namespace helium::admin {
namespace {

// Returns the endpoint to connect to. Creates a primary endpoint if the branch has none.
Result<state::Endpoint> endpoint_for(state::Cluster& cluster, const ConnectTarget& target) {
  const Result<state::TenantConfig*> tenant = clients::find_tenant(cluster.config, target.tenant_id);
  const state::TimelineConfig* const named_branch = tenant ? (*tenant)->find_branch(target.name) : nullptr;
  const Result<state::Endpoint> named_endpoint = control::load_endpoint(cluster, target.name);
  const bool is_endpoint_in_scope =
      named_endpoint && (target.tenant_id.empty() || (tenant && named_endpoint->tenant == (*tenant)->id));
  // A restricted key can create an expiring branch of any name, and must not get the superuser's session that way.
  if (is_endpoint_in_scope && named_branch && named_branch->branch.expires_at != 0 &&
      named_branch->id != named_endpoint->timeline)
    return fail(ErrorCode::kInvalid,
                fmt::format("'{}' is both an expiring branch and an endpoint of another branch", target.name),
                "Pass the project and the branch of the endpoint instead, or run 'helium branch rename'.");
  if (!named_branch) {
    if (is_endpoint_in_scope) return named_endpoint;
    const auto& all = cluster.config.tenants;
    const auto other = std::ranges::find_if(
        all, [&](const state::TenantConfig& each) { return each.find_branch(target.name) != nullptr; });
    if (tenant && target.tenant_id.empty() && other != all.end())
      return fail(ErrorCode::kNotFound, fmt::format("branch '{}' does not belong to the default tenant", target.name),
                  fmt::format("Add --tenant-id {}.", to_string(other->id)));
  }
  if (!tenant) return fail(tenant.error());

  HELIUM_ASSIGN(const state::TimelineConfig* branch,
                clients::find_branch(**tenant, control::branch_name_or_default(**tenant, target.name)));
  HELIUM_ASSIGN(const std::vector<state::Endpoint> endpoints,
                control::endpoints_on(cluster, {(*tenant)->id, branch->id}));
  if (const state::Endpoint* primary = state::primary_among(endpoints, branch->id)) return *primary;
  EndpointCreateOptions options;
  const bool name_is_free =
      state::check_name("endpoint", branch->branch_name) && !control::load_endpoint(cluster, branch->branch_name);
  options.name = name_is_free ? branch->branch_name : branch->branch.id;
  options.branch_name = branch->branch_name;
  options.tenant_id = to_string((*tenant)->id);
  HELIUM_TRY(create_endpoint(cluster, options));
  return control::load_endpoint(cluster, options.name);
}

Result<state::Endpoint> running_endpoint_for(state::Cluster& cluster, const ConnectTarget& target) {
  HELIUM_ASSIGN(const state::Endpoint endpoint, endpoint_for(cluster, target));
  if (control::compute_state(cluster, endpoint) == state::ComputeState::kRunning) return endpoint;
  // Redirect the start's progress messages to stderr, so that stdout carries only the command's result.
  const OutputScope redirection(
      [outer = output_receiver](std::FILE*, std::string_view text) { print_with(outer, stderr, text); });
  HELIUM_TRY(control::start_one_endpoint(cluster, endpoint.name, control::IfBranchInUse::kRefuse));
  // Reload the endpoint, because starting it may have changed its ports.
  return control::load_endpoint(cluster, endpoint.name);
}

// Returns the endpoint with the port that its running compute has. `endpoint set` may have changed the stored port
// since the start.
state::Endpoint with_current_port(const state::Cluster& cluster, state::Endpoint endpoint) {
  const auto status = try_parse_json(control::fetch_agent_status(cluster, endpoint).value_or(""));
  if (status.is_object())
    endpoint.pg_port = status.value("listens_on_tcp", true) ? status.value("pg_port", endpoint.pg_port) : 0;
  return endpoint;
}

std::string uri_part(std::string_view text) { return percent_encode(text, "-_"); }

}  // namespace

Status print_connection_string(state::Cluster& cluster, const ConnectTarget& target, const std::string& database) {
  HELIUM_ASSIGN(const state::Endpoint endpoint, running_endpoint_for(cluster, target));
  std::string user = "cloud_admin";
  if (cluster.config.auth) {
    HELIUM_ASSIGN(const auth::Keyring keys, state::open_keys(cluster));
    user += ":" + uri_part(keys.state().admin_password);
  }
  if (!state::is_local(cluster.config, endpoint) || state::etcd::is_replica(cluster.dir()))
    print_progress("This URI works only on node '{}', where the endpoint runs now. 'helium branch connection-string' "
                   "prints one that works on all nodes.",
                   state::node_name_of(cluster.config, endpoint));
  print_line("{}", node::direct_uri(cluster, with_current_port(cluster, endpoint), user, uri_part(database)));
  return {};
}

Status print_socket(state::Cluster& cluster, const ConnectTarget& target) {
  HELIUM_ASSIGN(const state::Endpoint endpoint, running_endpoint_for(cluster, target));
  print_line("{} {}", endpoint.name, state::socket_port(with_current_port(cluster, endpoint)));
  return {};
}

}  // namespace helium::admin
