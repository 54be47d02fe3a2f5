#include "node/daemons/leader/remote_command.h"

#include <fmt/format.h>

#include <future>
#include <memory>
#include <nlohmann/json.hpp>
#include <thread>
#include <utility>

#include "common/base/text/fields.h"
#include "common/base/threads/thread.h"
#include "common/http/client.h"
#include "control/state/etcd/replica.h"
#include "control/state/etcd/state_log.h"
#include "node/daemons/node_messages.h"

namespace helium::node {

HELIUM_FIELDS(RemoteCommand, arguments, input, project)

namespace {

using namespace std::chrono_literals;

struct CommandResponse {
  int status = 1;
  std::string error, output;
};
HELIUM_FIELDS(CommandResponse, status, error, output)

Result<std::string> serve_command(const std::string& body) {
  HELIUM_ASSIGN(const auto command, decode_message<RemoteCommand>(body));
  HELIUM_ASSIGN(const std::filesystem::path program, state::sibling_program("helium"));
  std::vector<std::string> argv{"/usr/bin/env", "-u", "HELIUM_CONTEXT", "-u", "HELIUM_PROJECT"};
  if (!command.project.empty()) argv.push_back("HELIUM_PROJECT=" + command.project);
  argv.insert(argv.end(), {program.string(), kForwardedCommandFlag});
  argv.insert(argv.end(), command.arguments.begin(), command.arguments.end());
  HELIUM_ASSIGN(const process::ProgramResult result, process::run_program(argv, command.input));
  return encode_message(CommandResponse{result.status, result.error, result.output});
}

}  // namespace

Result<state::NodeId> wait_for_leader(const state::Cluster& cluster, Timeout timeout) {
  const state::etcd::Client client(cluster.dir(), 1s);
  for (const auto deadline = std::chrono::steady_clock::now() + timeout;; std::this_thread::sleep_for(50ms)) {
    const Result<state::etcd::LogStatus> status = state::etcd::read_status(client);
    if (!status && status.error().code == ErrorCode::kUnavailable && std::chrono::steady_clock::now() > deadline)
      return fail(status.error());
    if (status && status->leader &&
        (status->leader->node != cluster.config.own_node ||
         status->leader->epoch == state::etcd::shared_epoch(cluster.dir())))
      return status->leader->node;
    if (std::chrono::steady_clock::now() > deadline)
      return fail(ErrorCode::kUnavailable, "the control plane has no leader, so the cluster cannot be changed now",
                  "Check that most control nodes are running and can reach each other.");
  }
}

Result<process::ProgramResult> run_command_on(const state::NodeConfig& node, const RemoteCommand& command) {
  const HostPort address{node.host, node.port};
  const auto responds = [&](Timeout timeout) { return http::request(address, "GET", "/v1/status", "", timeout); };
  if (const Result<http::Response> probed = responds(2s); !probed)
    return fail(ErrorCode::kUnavailable,
                fmt::format("the leader, node '{}', does not respond: {}", node.name, probed.error().message),
                "Try again.");
  // The request runs on its own thread, because a machine that is cut off or paused never closes the connection.
  const auto outcome = std::make_shared<std::promise<Result<std::string>>>();
  std::future<Result<std::string>> received = outcome->get_future();
  HELIUM_ASSIGN(std::thread thread, start_thread([address, body = encode_message(command), outcome] {
                  outcome->set_value(http::expect_ok(http::post_as_operator(address, "/v1/command", body, 24h)));
                }));
  thread.detach();
  while (received.wait_for(3s) != std::future_status::ready) {
    if (!responds(10s))
      return fail(ErrorCode::kTimeout, fmt::format("node '{}' stopped responding while it ran the command", node.name),
                  "The command may have taken effect. Check that before you repeat it.");
  }
  HELIUM_ASSIGN(const std::string body, received.get());
  HELIUM_ASSIGN(const auto response, decode_message<CommandResponse>(body));
  return process::ProgramResult{response.status, response.error, response.output};
}

void add_command_route(http::Server& server) {
  const auto serve = [](const http::Request& request) {
    const Result<std::string> body = serve_command(request.body);
    return body ? http::Response{200, *body} : http::error_response(body.error());
  };
  server.route("POST", "/v1/command", serve, auth::Action::kOperate);
}

}  // namespace helium::node
