// The requests after which the relay forwards bytes.

#include <fcntl.h>
#include <poll.h>

#include <array>
#include <functional>
#include <thread>

#include "common/auth/forwarding.h"
#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"
#include "common/wire/endpoint_sockets.h"
#include "common/wire/proxy_link.h"
#include "node/relay/relay.h"

namespace helium::relay {
namespace {

constexpr Timeout kStreamConnectTimeout{3000};
constexpr Timeout kLeasePollInterval{20};
constexpr Timeout kLinkSendTimeout{10'000};

wire::RelayResponse outcome_of(const Result<auth::Channel>& server) {
  if (server) return {wire::RelayStatus::kOk};
  return {wire::RelayStatus::kUnavailable, server.error().message};
}

// Copies the lines of a link until one side ends, and returns true if that was the agent's side. Unlike
// forward_bytes(), it does not pass that end on, because the caller must close the link's sessions first.
bool forward_link(auth::Channel& proxy, auth::Channel& agent, const std::function<bool()>& may_send) {
  const std::array<auth::Channel*, 2> sides{&proxy, &agent};
  std::array<std::byte, 4096> buffer;
  for (auth::Channel* side : sides) {
    enable_keepalive(side->fd());
    set_send_timeout(side->fd(), kLinkSendTimeout);
  }
  while (true) {
    bool has_received = false;
    for (const size_t from : {0u, 1u}) {
      const Result<size_t> size = sides[from]->recv_nonblocking(buffer);
      if (!size) return from == 1;
      if (*size == 0) continue;
      has_received = true;
      if (!may_send()) return false;
      if (const Status sent = sides[1 - from]->send_all(ByteView(buffer).first(*size)); !sent)
        return from == 0 && sent.error().code != ErrorCode::kTimeout;
    }
    std::array<pollfd, 2> sockets{{{proxy.fd().get(), POLLIN, 0}, {agent.fd().get(), POLLIN, 0}}};
    if (!has_received) ::poll(sockets.data(), sockets.size(), -1);
  }
}

}  // namespace

Result<Fd> Relay::connect_locally(const wire::RelayRequest& request) const {
  using enum wire::RelayKind;
  if (request.kind == kWakeSocket) return connect_in(routes_, wire::kWakeSocket);
  if (request.kind == kConsoleSocket) return connect_in(routes_, wire::kConsoleSocket);
  if (request.dir.empty()) return fail(ErrorCode::kInvalid, "the request names no endpoint");
  // A tenant controls the content of its endpoint's directory, so no symbolic link in it is followed.
  HELIUM_ASSIGN(const Fd sockets,
                open_file(dir_ / "endpoints" / request.dir / wire::kSocketDir, O_PATH | O_DIRECTORY | O_NOFOLLOW));
  if (request.kind == kLink) return connect_in(sockets, wire::kAgentSocket);
  if (request.kind == kPostgres || request.kind == kPeerPostgres)
    return connect_in(sockets, wire::postgres_socket(request.port));
  return connect_in(sockets, std::filesystem::path(wire::kAgentHttpSocket).filename().string());
}

Result<auth::Channel> Relay::connect_to(state::NodeId node, const wire::RelayRequest& request) {
  if (node == nodes_.own()) {
    HELIUM_ASSIGN(Fd socket, connect_locally(request));
    ::fcntl(socket.get(), F_SETFL, 0);  // Make the socket blocking.
    return auth::Channel(std::move(socket));
  }
  const std::optional<state::NodeConfig> peer = nodes_.find(node);
  if (!peer) return fail(ErrorCode::kUnavailable, "the endpoint's node is not in the cluster");
  return peers_.open_stream(*peer, request, kStreamConnectTimeout);
}

Status Relay::check_target(const OpenStreams::Target& target, Origin origin) const {
  if (target.node == nodes_.own()) HELIUM_TRY(check_lease());
  if (target.id.empty()) return {};
  HELIUM_ASSIGN(const StoredRoute stored, read_route(target.id));
  if (stored.route.node == target.node && stored.route.dir == target.dir) return {};
  return fail(ErrorCode::kUnavailable,
              origin == Origin::kPeer ? "the endpoint is not on this node" : "the endpoint has moved");
}

void Relay::serve_stream(auth::Channel& client, const wire::RelayRequest& request, Origin origin) {
  if (request.kind == wire::RelayKind::kLink || (request.kind == wire::RelayKind::kPostgres && !request.link.empty()))
    return serve_link_or_session(client, request, origin);
  // The other streams come from the control plane or lead to it.
  if (origin == Origin::kPeer) return forward_stream(client, request, {"", "", nodes_.own()}, origin);
  // A new leader closes the streams to the old one, which may never respond.
  forward_stream(client, request, {OpenStreams::kControlPlane, "", mirror_.leader()}, origin);
}

void Relay::forward_stream(auth::Channel& client, const wire::RelayRequest& request, const OpenStreams::Target& target,
                           Origin origin) {
  Result<auth::Channel> server = fail(ErrorCode::kUnavailable, "");
  const std::unique_ptr<OpenStreams::Stream> stream = streams_.add_request(target);
  stream->add_socket(client.fd());
  server = connect_to(target.node, request);
  if (server) stream->add_socket(server->fd());
  if ((origin == Origin::kPeer && !respond(client, outcome_of(server))) || !server) return;
  enable_keepalive(client.fd());
  enable_keepalive(server->fd());
  auth::forward_bytes(client, *server);
}

void Relay::serve_link_or_session(auth::Channel& client, const wire::RelayRequest& request, Origin origin) {
  const bool is_link = request.kind == wire::RelayKind::kLink;
  OpenStreams::Target target{request.id, request.dir, nodes_.own()};
  if (is_link && origin == Origin::kOwnProxy) {
    // A compute at a point in time has no route, and runs on the leader's node.
    target.node = request.id.empty() ? mirror_.leader() : read_route(request.id).value_or(StoredRoute()).route.node;
  }
  Result<auth::Channel> server = fail(ErrorCode::kUnavailable, "the link has ended");
  // The stream is listed before its route is checked, so that a later change of the route closes it.
  const std::unique_ptr<OpenStreams::Stream> stream =
      is_link ? streams_.add_link(request.link, target) : streams_.add_session(request.link);
  if (stream) {
    target = stream->target();
    stream->add_socket(client.fd());
    wire::RelayRequest onward = request;
    onward.dir = target.dir;
    const Status allowed = check_target(target, origin);
    server = allowed ? connect_to(target.node, onward) : fail(allowed.error());
  }
  if (server) stream->add_socket(server->fd());
  if ((origin == Origin::kPeer && !respond(client, outcome_of(server))) || !server) return;

  const std::function<bool()> may_send = [&, needs_lease = target.node == nodes_.own()] {
    while (needs_lease && !lease_.may_serve() && !stream->is_closed()) std::this_thread::sleep_for(kLeasePollInterval);
    return !stream->is_closed();
  };
  if (!is_link)
    auth::forward_bytes_while(client, *server, may_send);
  else if (forward_link(client, *server, may_send))
    streams_.release_sessions(*stream);
  else
    streams_.close_link(*stream);
}

}  // namespace helium::relay
