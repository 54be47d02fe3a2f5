// The requests and responses that the HTTP servers and the client exchange. These are plain values.

#pragma once

#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/auth/token.h"
#include "common/base/cluster_identity.h"

namespace helium::http {

// A request that a server has received.
struct Request {
  std::string method;
  std::vector<std::string> path;              // The decoded segments. "/a/b%2Fc" gives "a" and "b/c".
  std::map<std::string, std::string> params;  // Path parameters. ":tenant_id" in a route becomes params["tenant_id"].
  std::map<std::string, std::string> query;
  std::map<std::string, std::string> headers;  // The names are in lower case.
  std::string body;
  std::string peer;  // The client's IP address. It is empty for a Unix socket.
  bool is_tls = false;
  bool is_within_machine = true;              // See the function of this name in common/io/net.h.
  std::optional<auth::PublicKey> peer_key{};  // The key of the client's certificate, if the server requests one.

  // Returns the value of a header, or an empty string if the request lacks it. `name` must be in lower case.
  std::string header(const std::string& name) const {
    const auto found = headers.find(name);
    return found == headers.end() ? "" : found->second;
  }
};

struct Response {
  int status = 200;
  std::string body;
  std::string content_type = "application/json";
  ClusterIdentity cluster = {};  // In a received response, the cluster that the server named, if any.
  // Further headers for a server to send. A Cache-Control header replaces the default, which is no-store.
  std::vector<std::pair<std::string, std::string>> headers = {};
};

}  // namespace helium::http
