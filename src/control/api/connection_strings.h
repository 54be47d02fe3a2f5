// Builds the connection strings that the API hands out (docs/decisions/0039). The functions are pure.
//
//   Cluster                                   Host               Parameters
//   has a domain                              ID.DOMAIN          sslmode=require
//   is reached at a loopback address          that address       options=endpoint%3DID
//   is reached at another address             that address       sslmode=require&options=endpoint%3DID
//
// The address is `public_address` if that is set. Otherwise it is the one on which the proxy listens, and it is used
// only if the domain is below "localhost", because such names do not resolve on many machines.

#pragma once

#include <optional>
#include <string>

#include "common/state/config.h"

namespace helium::api {

// Returns the address in connection strings, or nullopt if they contain the endpoint's host name.
std::optional<HostPort> client_address(const state::ProxyConfig& proxy);

// Returns false for a loopback address, where traffic does not leave the machine.
bool needs_tls(const HostPort& address);

// Returns the addresses of all proxies if there are several, and neither a domain nor `public_address` stands for them.
// A string then lists them all, and has a timeout after which the driver tries the next. Excluded nodes come last.
std::vector<HostPort> listed_proxies(const state::ClusterConfig& config);

struct ClientLogin {
  std::string endpoint;  // The endpoint's id, with "-pooler" for a pooled connection.
  std::string role;
  std::string password;  // Omitted from the strings if it is empty.
  std::string database;
  std::vector<HostPort> proxies{};  // The result of listed_proxies().
  std::string point_in_time{};      // "neon_lsn:…" or "neon_timestamp:…". `endpoint` is then the id of a branch.
};

std::string format_connection_uri(const state::ProxyConfig& proxy, const ClientLogin& login);
// JDBC has its own scheme, and takes the role and the password as parameters.
std::string format_jdbc_url(const state::ProxyConfig& proxy, const ClientLogin& login);

// Returns the URL of a database's Data API. If it has client_address() as its host, its path names the endpoint.
std::string format_data_api_url(const state::ProxyConfig& proxy, const std::string& endpoint_id,
                                const std::string& database);

}  // namespace helium::api
