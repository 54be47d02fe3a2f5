#include "node/relay/relay_daemon.h"

#include <fcntl.h>
#include <prometheus/registry.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <functional>
#include <optional>
#include <thread>
#include <utility>

#include "common/base/daemon.h"
#include "common/base/output.h"
#include "common/base/threads/thread.h"
#include "common/http/server.h"
#include "common/io/accept_backoff.h"
#include "common/io/durable_file.h"
#include "common/io/privileges.h"
#include "common/io/unix_socket.h"
#include "common/state/release.h"
#include "node/daemons/front.h"
#include "node/daemons/relay_client.h"
#include "node/relay/relay.h"

namespace helium::relay {
namespace {

// Serves each connection on a thread of its own.
[[noreturn]] void accept_forever(const char* name, const std::function<Result<Fd>()>& accept,
                                 const std::function<void(Fd)>& serve) {
  for (AcceptBackoff backoff;;) {
    const auto start = [&]() -> Status {
      HELIUM_ASSIGN(Fd socket, accept());
      HELIUM_ASSIGN(std::thread thread,
                    start_thread([&serve, client = std::move(socket)]() mutable { serve(std::move(client)); }));
      thread.detach();
      return {};
    };
    if (const Status started = start(); started)
      backoff.succeeded(name);
    else
      backoff.failed(name, started.error());
  }
}

// The socket gives access to PostgreSQL without a password, so it is only for the user of the proxy and the agents.
Result<Fd> listen_locally(const Fd& dir, const char* name) {
  HELIUM_ASSIGN(Fd listener, listen_in(dir, name));
  // A node without that user runs neither of them.
  const std::optional<RunAs> user = choose_postgres_user().value_or(std::nullopt);
  if (::fchmodat(dir.get(), name, 0600, 0) != 0 || (user && ::fchownat(dir.get(), name, user->uid, user->gid, 0) != 0))
    return fail_errno("set the permissions of the relay's socket", errno);
  ::fcntl(listener.get(), F_SETFL, 0);  // Make the socket blocking.
  return listener;
}

Result<Fd> accept_locally(const Fd& listener) {
  Fd socket(::accept4(listener.get(), nullptr, nullptr, SOCK_CLOEXEC));
  if (!socket) return fail_errno("accept", errno);
  return socket;
}

Status serve_relay() {
  HELIUM_ASSIGN(state::ClusterDir cluster, state::ClusterDir::open());
  const state::NodeConfig* const own = cluster.config.find_node(cluster.config.own_node);
  if (own == nullptr) return fail(ErrorCode::kInvalid, "this machine is not a node");
  const DirWatch dir(cluster.dir());
  HELIUM_ASSIGN(const Fd peers, tcp_listen(node::relay_address(*own)));
  ::listen(peers.get(), SOMAXCONN);
  const std::filesystem::path routes_dir = cluster.dir() / wire::kRoutesDir;
  HELIUM_TRY(make_dirs(routes_dir));
  if (::chmod(routes_dir.parent_path().c_str(), 0700) != 0)
    return fail_errno("set the permissions of directory 'run'", errno);
  HELIUM_ASSIGN(Fd routes, open_file(routes_dir, O_PATH | O_DIRECTORY));
  HELIUM_ASSIGN(const Fd proxy, listen_locally(routes, wire::kRelaySocket));
  HELIUM_TRY(make_dirs(cluster.endpoints_dir()));
  HELIUM_ASSIGN(const Fd endpoints, open_file(cluster.endpoints_dir(), O_PATH | O_DIRECTORY));
  HELIUM_ASSIGN(const Fd agents, listen_locally(endpoints, wire::kAgentsRelaySocket));

  // The threads that use these objects are never joined, so the function must not return once they exist.
  KnownNodes nodes(cluster.config);
  std::optional<Relay> relay;
  std::atomic<bool> is_serving = false;
  http::Server server(std::make_shared<prometheus::Registry>());
  server.set_status([&] {
    is_serving.wait(false);
    return relay->status();
  });
  HELIUM_TRY(server.start(node::relay_daemon(cluster).status));
  relay.emplace(cluster.dir(), std::move(routes), nodes);
  const auto serve = [&relay](const char* name, std::function<Result<Fd>()> accept, void (Relay::*handler)(Fd)) {
    std::thread(accept_forever, name, std::move(accept), std::function<void(Fd)>(std::bind_front(handler, &*relay)))
        .detach();
  };
  serve("proxy", [&proxy] { return accept_locally(proxy); }, &Relay::serve_proxy);
  serve("agents", [&agents] { return accept_locally(agents); }, &Relay::serve_agent);
  serve("relay", [&peers] { return tcp_accept(peers); }, &Relay::serve_peer);
  is_serving = true;
  is_serving.notify_all();
  log::info("relay started", {{"listen", to_string(node::relay_address(*own))}});
  state::accept_newer_clusters();  // An upgrade does not restart the relay, because that would end its sessions.
  bool was_working = true;
  const PeriodicTask refresh(Timeout(200), PeriodicTask::FirstRun::kAfterInterval, [&] {
    const Status refreshed = cluster.refresh();
    if (refreshed) nodes.set(cluster.config.nodes);
    if (std::exchange(was_working, refreshed.has_value()) && !refreshed)
      log::info("could not read the list of nodes, retrying", {{"error", refreshed.error()}});
  });
  wait_for_stop(dir);
  log::info("relay is stopping");
  std::_Exit(0);
}

}  // namespace

Error run_relay() {
  output_to_log = true;
  state::ClusterDir::acts_as_node = true;
  return serve_relay().error();
}

}  // namespace helium::relay
