// helium_follower: copies the changes of an outside PostgreSQL server to a branch. See README.md.
#include <fcntl.h>
#include <signal.h>
#include <sys/stat.h>
#include <thread>
#include <prometheus/registry.h>
#include "common/base/daemon.h"
#include "common/base/log.h"
#include "common/base/readiness.h"
#include "common/http/server.h"
#include "common/io/durable_file.h"
#include "common/io/fd.h"
#include "common/wire/agent_heartbeat.h"
#include "common/wire/endpoint_sockets.h"
#include "compute/agent/program.h"
#include "follower/commands.h"
#include "follower/physical/physical_follower.h"
#include "common/wire/proxy_link.h"
#include "common/base/text/json.h"
#include "follower/logical/follow.h"
#include "follower/target_socket.h"

namespace helium::follower {
namespace {

using namespace std::chrono_literals;

void add_routes(http::Server& server, Exchange& exchange, WalSink& sink) {
  server.set_status([] { return R"({"status":"running"})"; });
  server.route("POST", wire::kSourceOrderPath, [&](const http::Request& request) {
    const nlohmann::json report = exchange.put_order(parse_json(request.body).get<wire::SourceOrder>());
    return http::Response{200, report.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace)};
  });
  server.route("PUT", "/v1/pageserver", [&](const http::Request& request) {
    const Result<agent::ShardRoutes> routes = agent::parse_shard_routes(request.body);
    const Status updated = routes ? sink.update_routes(*routes) : fail(routes.error());
    return updated ? http::Response{200, "{}"} : http::error_response(updated.error());
  });
  server.route("PUT", "/v1/suspend_timeout", [](const http::Request&) { return http::Response{200, "{}"}; });
}

// A follower has nothing to save, so it exits without joining its threads.
Result<int> follow(const agent::EndpointSpec& spec) {
  Exchange exchange;
  WalSink sink(spec);
  http::Server server(std::make_shared<prometheus::Registry>());
  add_routes(server, exchange, sink);
  ::mkdir(wire::kSocketDir, 0700);
  HELIUM_ASSIGN(const Fd heartbeat, open_file(wire::kHeartbeatFile, O_CREAT | O_TRUNC | O_WRONLY | O_NOFOLLOW, 0600));
  HELIUM_ASSIGN(const Parameters target, spec.primary_apis.empty() ? Parameters() : forward_to_target(spec));
  HELIUM_TRY(server.start(spec.http_address));
  log::limit_waits_for_disk();
  log::info("helium_follower started", {{"timeline", spec.timeline.timeline}});
  notify_ready();
  std::thread([&] {
    for (; !exchange.order(); exchange.note_progress()) std::this_thread::sleep_for(20ms);
    if (exchange.order()->options.mode == wire::SourceMode::kLogical) logical::follow(exchange, target);
    follow_physically(spec, exchange, sink);
  }).detach();

  auto progress_at = std::chrono::steady_clock::now();
  struct stat dir{};
  for (uint64_t progress = 0; wait_for_stop(500ms) == 0 && ::stat(".", &dir) == 0 && dir.st_nlink > 0;) {
    if (const uint64_t now = exchange.progress(); std::exchange(progress, now) != now)
      progress_at = std::chrono::steady_clock::now();
    if (std::chrono::steady_clock::now() - progress_at < 2min) ::futimens(heartbeat.get(), nullptr);
  }
  for (const char* file : {wire::kHeartbeatFile, wire::kAgentHttpSocket}) ::unlink(file);
  std::_Exit(0);
}

}  // namespace
}  // namespace helium::follower

int main(int argc, char** argv) {
  // libpq takes defaults from these variables, and would send the operator's password to a tenant's server.
  for (size_t i = 0; environ[i] != nullptr;) {
    const std::string entry = environ[i];
    if (!entry.starts_with("PG") || !entry.contains('=') || ::unsetenv(entry.substr(0, entry.find('=')).c_str()) != 0)
      ++i;
  }
  const std::vector<std::string> arguments(argv + 1, argv + argc);
  if (!arguments.empty() && (arguments[0] == "check" || arguments[0] == "remove"))
    return helium::follower::run_command(arguments);
  return helium::agent::run_endpoint_program(argc, argv, "helium_follower " HELIUM_VERSION, helium::follower::follow);
}
