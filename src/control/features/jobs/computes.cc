#include "control/features/jobs/computes.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/http/client.h"
#include "common/sandbox/bubblewrap.h"
#include "common/state/error_codes.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/password_encryption.h"
#include "control/core/computes/compute_stop.h"
#include "control/core/computes/endpoint_sockets.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/core/endpoints/forced_stop.h"
#include "control/core/endpoints/points_in_time.h"
#include "control/core/endpoints/registration.h"
#include "control/core/endpoints/wake.h"
#include "control/core/operations/named_lock.h"
#include "control/store/endpoint_records.h"
#include "node/daemons/daemons.h"
#include "control/core/endpoints/adopted_copies.h"

namespace helium::jobs {
namespace {

constexpr Timeout kComputeLockTimeout = std::chrono::seconds(25), kComputeCatalogTimeout = std::chrono::seconds(30);

// A job holds this NamedLock from before its compute's endpoint is stored until it has tried to remove it.
std::string owner_lock_name(const state::Endpoint& endpoint) { return "the job of " + endpoint.name; }

Status stop_and_destroy(state::Cluster& cluster, const state::Endpoint& endpoint) {
  const control::NamedLock named_lock(control::point_lock_name(endpoint), kComputeLockTimeout);
  if (!named_lock) return fail(ErrorCode::kTimeout, fmt::format("timed out waiting for endpoint '{}'", endpoint.name));
  if (!control::find_endpoint(cluster, endpoint.name)) return {};
  if (control::find_compute(cluster, endpoint))
    HELIUM_TRY(control::stop_computes(cluster, {endpoint}, node::StopMode::kImmediate,
                                      control::kEndpointImmediateStopTimeout));
  HELIUM_ASSIGN(const state::WorkLock timeline_lock, state::lock_timeline(cluster, endpoint.timeline));
  return control::destroy_endpoint(cluster, endpoint);
}

// After a failure, remove_abandoned_computes() tries again.
void remove_compute(control::Engine& engine, const state::Endpoint& endpoint) {
  if (const auto cluster = engine.borrow_cluster()) (void)stop_and_destroy(**cluster, endpoint);
  control::take_forced_stop(endpoint.name);
}

Status register_and_wake(state::Cluster& cluster, const state::Endpoint& endpoint) {
  // The housekeeper removes a point-in-time endpoint that is not running, unless this lock is held.
  const control::NamedLock named_lock(control::point_lock_name(endpoint), kComputeLockTimeout);
  {
    HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
    HELIUM_TRY(cluster.load(endpoint.tenant));
    if (cluster.config.find_timeline({endpoint.tenant, endpoint.timeline}) == nullptr)
      return fail(kObjectNotFound, "branch not found");
    HELIUM_TRY(control::check_may_start(cluster, endpoint));
    HELIUM_TRY(control::store_endpoint(cluster, endpoint, cluster.identity()));
  }
  return control::wake_endpoint(cluster, endpoint.name);
}

Result<Connection> open_connection(const state::Cluster& cluster, const state::Endpoint& endpoint, Login login) {
  HELIUM_ASSIGN(control::SocketDir sockets, control::open_socket_dir(cluster, endpoint));
  return Connection{.socket_dir = std::move(sockets.dir),
                    .port = state::socket_port(endpoint),
                    .login = login,
                    .forwarder = std::move(sockets.forwarder),
                    .is_for_sandbox = cluster.config.isolation.enabled};
}

}  // namespace

Result<Login> choose_login(const control::Catalog& catalog, Login login) {
  const auto oid_of = [](const auto& each) { return each.second.oid; };
  if (login.database.empty()) {
    const auto oldest = std::ranges::min_element(catalog.databases, {}, oid_of);
    login.database = oldest != catalog.databases.end() ? oldest->first : "postgres";
  }
  const auto database = catalog.databases.find(login.database);
  if (database == catalog.databases.end() && login.database != "postgres")
    return fail(kObjectNotFound, fmt::format("database '{}' does not exist", login.database));

  std::map<std::string, control::Role> roles = catalog.roles;
  std::erase_if(roles, [](const auto& each) { return !each.second.can_login; });
  if (!login.role.empty()) {
    if (roles.contains(login.role)) return login;
    return fail(kInvalidRequest, fmt::format("role '{}' does not exist, cannot log in, or is a superuser", login.role),
                "Choose an ordinary role that can log in.");
  }
  if (roles.empty()) {
    return fail(kNotAllowed, "there is no ordinary role that can log in, and a superuser cannot be used",
                "Create a role, and give it the right to read the tables.");
  }
  const bool has_owner = database != catalog.databases.end() && roles.contains(database->second.owner);
  login.role = has_owner ? database->second.owner : std::ranges::min_element(roles, {}, oid_of)->first;
  return login;
}

Result<Login> choose_login_with_password(const control::Catalog& catalog, const Login& requested) {
  HELIUM_ASSIGN(const Login login, choose_login(catalog, requested));
  if (!catalog.roles.at(login.role).sealed_password.empty()) return login;
  return fail(kPasswordNotStored, fmt::format("the password of role '{}' is not stored", login.role),
              "Reset the role's password through the API, or choose another role.");
}

json Connection::parameters() const {
  json parameters{{"host", fmt::format("/proc/self/fd/{}", socket_dir.get())},
                  {"port", std::to_string(port)},
                  {"dbname", login.database},
                  {"user", login.role}};
  if (is_for_sandbox) parameters["host"] = sandbox::Sandbox::socket_dir_path(socket_dir);
  if (!password.empty()) parameters["password"] = password;
  return parameters;
}

Result<Connection> connect_to_primary(state::Cluster& cluster, const state::Endpoint& primary, const Login& login) {
  HELIUM_TRY(control::wake_endpoint(cluster, primary.name));
  HELIUM_ASSIGN(const control::Catalog catalog, control::observe_catalog(cluster, {primary.tenant, primary.timeline}));
  HELIUM_ASSIGN(const Login chosen, choose_login_with_password(catalog, login));
  const std::string& encrypted = catalog.roles.at(chosen.role).sealed_password;
  HELIUM_ASSIGN(Connection connection, open_connection(cluster, primary, chosen));
  HELIUM_ASSIGN(connection.password, control::decrypt_password(cluster, primary.tenant, chosen.role, encrypted));
  connection.timeline = primary.timeline;
  return connection;
}

Result<StateCompute> StateCompute::start(Job& job, const State& state) {
  HELIUM_TRY(job.check_not_canceled());
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job.engine().borrow_cluster());
  const state::TimelineConfig* timeline = cluster->config.find_timeline({state.tenant, state.timeline});
  if (timeline == nullptr) return fail(kObjectNotFound, "branch not found");
  state::Endpoint endpoint{.name = std::string(state::kJobEndpointPrefix) + hex(random_id_bytes()).substr(0, 20),
                           .tenant = state.tenant};
  endpoint.set_branch(*timeline);
  endpoint.mode = EndpointMode::kStatic;
  endpoint.lsn = state.lsn;
  endpoint.has_fixed_ports = false;
  endpoint.is_point_in_time = true;
  // The state may have user mappings that the job's creator must not use, as at the very start of an untrusted copy.
  endpoint.settings = {{"helium.outgoing_connections", "off"}};
  HELIUM_ASSIGN(const auto copy_lock, control::redirect_to_adopted_copy(*cluster, endpoint));
  StateCompute compute(job, endpoint);
  compute.owner_lock_ = std::make_shared<control::NamedLock>(owner_lock_name(endpoint), Timeout(0));
  HELIUM_TRY(register_and_wake(*cluster, endpoint));
  HELIUM_ASSIGN(const std::string listed, http::expect_ok(control::call_agent(*cluster, endpoint, "GET", "/v1/catalog",
                                                                              "", kComputeCatalogTimeout)));
  HELIUM_ASSIGN(compute.catalog_, control::merge_catalog({}, listed, state::unix_millis()));
  return compute;
}

StateCompute::~StateCompute() {
  if (!owner_lock_) return;
  if (control::take_forced_stop(endpoint_.name)) job_->note_lost_branch();
  job_->after_end(
      [&engine = job_->engine(), endpoint = endpoint_, lock = owner_lock_] { remove_compute(engine, endpoint); });
}

void StateCompute::remove() {
  if (const auto lock = std::exchange(owner_lock_, nullptr)) remove_compute(job_->engine(), endpoint_);
}

Result<Connection> StateCompute::connect(const Login& login) const {
  CHECK(owner_lock_ != nullptr);
  HELIUM_ASSIGN(const Login chosen, choose_login(catalog_, login));
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> cluster, job_->engine().borrow_cluster());
  return open_connection(*cluster, endpoint_, chosen);
}

Status remove_abandoned_computes(state::Cluster& cluster) {
  HELIUM_ASSIGN(const std::vector<state::Endpoint> endpoints, control::point_in_time_endpoints(cluster));
  for (const state::Endpoint& endpoint : endpoints) {
    if (state::is_job_endpoint(endpoint) && !control::NamedLock::is_held(owner_lock_name(endpoint)))
      HELIUM_TRY(stop_and_destroy(cluster, endpoint));
  }
  return {};
}

}  // namespace helium::jobs
