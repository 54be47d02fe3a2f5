#include "control/api/operator_client.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "common/base/output.h"
#include "common/http/target.h"
#include "common/io/durable_file.h"
#include "control/api/api.h"
#include "control/core/admin_socket.h"
#include "control/state/work_lock.h"
#include "node/daemons/daemons.h"
#include "node/daemons/front.h"
#include "control/core/operations/command_operations.h"

namespace helium::api {
namespace {

// Gives each unfinished operation of the project that the request names one attempt, as helium_control would.
Status resume_project_operations(const state::Cluster& cluster, control::Engine& engine, const http::Request& request) {
  const Result<TenantId> project = parse_tenant_id(request.path.size() > 3 ? request.path[3] : "");
  if (!project) return {};
  HELIUM_ASSIGN(const std::vector<control::Operation> open, control::open_operations(cluster, *project));
  for (auto operation = open.rbegin(); operation != open.rend(); ++operation) {
    if (!state::WorkLock::is_held(cluster, control::submitter_lock_name(operation->id)))
      HELIUM_TRY(engine.attempt(*operation));
  }
  return {};
}

}  // namespace

Result<http::Response> request_as_operator(const std::string& method, const std::string& target,
                                           const std::string& body) {
  const bool is_command = target.starts_with("/admin/");  // Its caller has found the daemon.
  HELIUM_ASSIGN(const state::Cluster cluster, is_command ? state::Cluster::locate() : state::Cluster::open());
  if (is_command || control::control_daemon_responds(cluster)) {
    Result<http::Response> response = control::call_control_daemon(cluster, method, target, body);
    if (!response && response.error().code == ErrorCode::kTimeout)
      return fail(ErrorCode::kTimeout, "helium_control stopped responding during the request",
                  "The request may have taken effect. Check that before you repeat it.");
    if (response || is_command || response.error().code != ErrorCode::kUnavailable) return response;
  }
  HELIUM_ASSIGN(http::Target parsed, http::parse_target(target));
  http::Request request;
  request.method = method;
  request.path = std::move(parsed.path);
  request.query = std::move(parsed.query);
  request.body = body;
  const control::LogToControlLog redirection(cluster);
  control::Engine& engine = control::engine_for_commands();
  HELIUM_TRY(resume_project_operations(cluster, engine, request));
  return serve_admin(engine, request);
}

}  // namespace helium::api
