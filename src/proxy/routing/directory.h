// Directory gives the proxy access to the files in the cluster directory: routes (the files in which the control plane
// describes each endpoint and branch to the proxy), the sockets of endpoints, and the lists of roles that endpoints
// save when they suspend.
//
// Nothing is cached, so no result is stale. It keeps two directories open and needs no permissions on their parents. A
// tenant controls the content of an endpoint's directory, so Directory follows no symbolic link there and never blocks
// on a file. On a node, it reaches all endpoints and the control plane through the relay (docs/protocols/relay.md).
// Safe from any thread.

#pragma once

#include <filesystem>
#include <optional>

#include "common/io/fd.h"
#include "common/wire/proxy_link.h"
#include "common/wire/relay/relay.h"
#include "common/wire/route.h"

namespace helium::proxy {

class Directory {
 public:
  static Result<Directory> open(const std::filesystem::path& cluster, bool uses_relay);

  bool uses_relay() const { return uses_relay_; }
  // Connects to this node's relay, and sends the request. If it is for a stream, the caller may send bytes at once, and
  // the relay closes the connection if it cannot open the stream.
  Result<Fd> connect_to_relay(const wire::RelayRequest& request) const;
  // Creates the socket wire::kCancelSocket. Call it before dropping privileges.
  Result<Fd> listen_for_cancel_keys() const;

  Result<wire::Route> route(const std::string& id) const;  // fails with kNotFound for an unknown id
  Result<Fd> socket_dir(const std::string& endpoint_dir) const;
  // Looks up a role in the file of roles that the endpoint's agent saved when it suspended, so that a password can be
  // checked without waking the endpoint. Returns nullopt if that file is missing or unusable.
  std::optional<wire::LinkRole> saved_role(const wire::Route& route, const std::string& hex_name) const;
  // Returns the content of the endpoint's wire::kClaimsKeyFile, or nullopt if the agent has not written it yet.
  std::optional<std::string> claims_key(const wire::Route& route) const;
  Result<Fd> connect_to_control(const char* socket_name) const;

 private:
  Fd routes_, endpoints_;
  bool uses_relay_ = false;
};

}  // namespace helium::proxy
