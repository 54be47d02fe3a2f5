// Tells the code in helium_control whether this process is the leader, and sends requests to the leader.
//
// Only the leader may commit changes to the state. The other control nodes are followers, which read their replica of
// it. A cluster with one control node has no election, and its helium_control is always the leader. The functions are
// thread safe.

#pragma once

#include <string>
#include <string_view>

#include "common/http/server.h"
#include "common/state/config.h"

namespace helium::election {

// Returns true if this helium_control is the leader and is ready for requests. A leader that loses its lease exits.
bool is_leader();

// Returns true if this node's control.db has every commit that was finished a second ago. That needs a response from
// the majority of etcd's members. Call it before reading the state. It is always true without etcd.
bool has_current_state();

// Returns a handler that calls `handler` on the leader. A follower forwards the request, and waits for some seconds
// if there is no leader. http::authenticate_request() works on a forwarded request. `name` identifies the handler among
// the control nodes. Call this function before the server starts.
http::Server::Handler on_leader(const std::string& name, http::Server::Handler handler);

// Sends a request to the management port of any control node, from any node and process. It tries this node first, and
// the next one whenever a node cannot be reached or responds with 503. Errors: those of http::request().
Result<http::Response> call_control_plane(const state::ClusterConfig& config, std::string_view method,
                                          const std::string& path, const std::string& json_body = "",
                                          Timeout timeout = std::chrono::seconds(30));

}  // namespace helium::election
