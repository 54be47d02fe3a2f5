// Relay serves the connections of this node's proxy, of other relays and of control planes (docs/protocols/relay.md).
//
// It serves a request of its own proxy itself if the endpoint is on this node, and otherwise passes it to the relay of
// the endpoint's node. The class is thread safe, and lives until the process exits.

#pragma once

#include <atomic>
#include <filesystem>
#include <string>

#include "common/wire/route.h"
#include "node/relay/lease_renewal.h"
#include "node/relay/open_streams.h"
#include "node/relay/peer_calls.h"
#include "node/relay/route_mirror.h"

namespace helium::relay {

class Relay {
 public:
  // `dir` is the cluster directory, and `routes` is its open directory of routes.
  Relay(std::filesystem::path dir, Fd routes, const KnownNodes& nodes);

  // These functions serve one connection until it ends.
  void serve_proxy(Fd socket);
  void serve_peer(Fd socket);
  void serve_agent(Fd socket);

  // Returns the JSON object for /v1/status.
  std::string status() const;

 private:
  // A peer or an agent is told whether its stream has been opened. The node's own proxy only sees the connection close.
  enum class Origin { kOwnProxy, kPeer };
  struct StoredRoute {
    wire::Route route;
    std::string digest;
  };

  // Returns false if the client has gone.
  static bool respond(auth::Channel& client, const wire::RelayResponse& response);
  Result<StoredRoute> read_route(const std::string& id) const;
  // Waits briefly for a lease.
  Status check_lease() const;
  void check_for_lost_lease();

  // These functions are in relay_streams.cc.
  void serve_stream(auth::Channel& client, const wire::RelayRequest& request, Origin origin);
  // Forwards a stream that belongs to no link, and needs no lease.
  void forward_stream(auth::Channel& client, const wire::RelayRequest& request, const OpenStreams::Target& target,
                      Origin origin);
  void serve_link_or_session(auth::Channel& client, const wire::RelayRequest& request, Origin origin);
  Result<auth::Channel> connect_to(state::NodeId node, const wire::RelayRequest& request);
  Result<Fd> connect_locally(const wire::RelayRequest& request) const;
  Status check_target(const OpenStreams::Target& target, Origin origin) const;

  // These functions are in relay_agents.cc. `sender` is the node of the agent that has made the request.
  void serve_between_agents(auth::Channel& client, wire::RelayRequest request, state::NodeId sender);
  wire::RelayResponse check_may_serve(const std::string& id) const;
  Result<wire::Route> route_for_agent(const wire::RelayRequest& request, state::NodeId sender) const;

  // These functions are in relay_calls.cc.
  wire::RelayResponse call_for_proxy(const Fd& proxy, wire::RelayRequest request);
  wire::RelayResponse call_locally(const wire::RelayRequest& request);
  wire::RelayResponse cancel_at_other_proxies(const wire::RelayRequest& request);

  const std::filesystem::path dir_;
  const Fd routes_;
  const KnownNodes& nodes_;
  std::atomic<int> unauthenticated_ = 0;
  OpenStreams streams_;
  PeerCalls peers_;
  LeaseRenewal lease_;
  RouteMirror mirror_;
  int checks_without_lease_ = 0;  // Only lease_check_ uses it.
  PeriodicTask lease_check_;
};

}  // namespace helium::relay
