#include "control/api/connection_strings.h"

#include <fmt/format.h>

#include "common/base/text/percent_encoding.h"

namespace helium::api {
namespace {

// Returns the part that both kinds of strings share: HOST:PORT/DATABASE?PARAMETERS.
std::string endpoint_location(const state::ProxyConfig& proxy, const ClientLogin& login) {
  const std::string database = percent_encode(login.database);
  std::string hosts;
  for (const HostPort& each : login.proxies) hosts += (hosts.empty() ? "" : ",") + to_string(each);
  if (!hosts.empty())
    return fmt::format("{}/{}?sslmode=require&connect_timeout=10&options=endpoint%3D{}", hosts, database,
                       login.endpoint);
  if (const std::optional<HostPort> address = client_address(proxy)) {
    return fmt::format("{}/{}?{}options=endpoint%3D{}", to_string(*address), database,
                       needs_tls(*address) ? "sslmode=require&" : "", login.endpoint);
  }
  const std::string port = proxy.listen.port == 5432 ? "" : fmt::format(":{}", proxy.listen.port);
  return fmt::format("{}.{}{}/{}?sslmode=require", login.endpoint, proxy.domain, port, database);
}

std::string location(const state::ProxyConfig& proxy, const ClientLogin& login) {
  const std::string text = endpoint_location(proxy, login);
  if (login.point_in_time.empty()) return text;
  return text + (text.contains("options=") ? "%20" : "&options=") + percent_encode(login.point_in_time);
}

}  // namespace

std::optional<HostPort> client_address(const state::ProxyConfig& proxy) {
  if (!proxy.public_address.empty())
    return parse_host_port(proxy.public_address).value_or(HostPort{proxy.public_address, proxy.listen.port});
  if (proxy.domain != "localhost" && !proxy.domain.ends_with(".localhost")) return std::nullopt;
  if (proxy.listen.host != "0.0.0.0" && proxy.listen.host != "127.0.0.1")
    return HostPort{proxy.listen.host, proxy.listen.port};
  // Some clients try only the first address of "localhost", which may be ::1, so the numeric address is safer. Neon's
  // serverless driver, for which the HTTPS port exists, would turn that address into "api.0.0.1".
  const bool serves_https = proxy.https_port != 0 || proxy.listen.port == 443;
  return HostPort{serves_https ? "localhost" : "127.0.0.1", proxy.listen.port};
}

std::vector<HostPort> listed_proxies(const state::ClusterConfig& config) {
  const state::FrontPorts& listen = config.proxy.listen;
  std::vector<HostPort> proxies;
  if (!config.proxy.public_address.empty() || !client_address(config.proxy) || !needs_tls({listen.host, listen.port}))
    return proxies;
  for (const bool is_excluded : {false, true}) {
    for (const state::NodeConfig& each : config.nodes)
      if (each.has_role(state::NodeRole::kProxy) && each.is_excluded == is_excluded)
        proxies.push_back({each.host, listen.port});
  }
  return proxies.size() > 1 ? proxies : std::vector<HostPort>();
}

bool needs_tls(const HostPort& address) {
  const bool is_numeric = address.host.find_first_not_of("0123456789.") == std::string::npos;
  return address.host != "localhost" && !(is_numeric && address.host.starts_with("127."));
}

std::string format_connection_uri(const state::ProxyConfig& proxy, const ClientLogin& login) {
  return fmt::format("postgresql://{}{}{}@{}", percent_encode(login.role), login.password.empty() ? "" : ":",
                     percent_encode(login.password), location(proxy, login));
}

std::string format_jdbc_url(const state::ProxyConfig& proxy, const ClientLogin& login) {
  return fmt::format("jdbc:postgresql://{}&user={}{}{}", location(proxy, login), percent_encode(login.role),
                     login.password.empty() ? "" : "&password=", percent_encode(login.password));
}

std::string format_data_api_url(const state::ProxyConfig& proxy, const std::string& endpoint_id,
                                const std::string& database) {
  const std::string path = percent_encode(database) + "/rest/v1";
  const auto https_origin = [](const HostPort& server) {
    return "https://" + (server.port == 443 ? server.host : to_string(server));
  };
  std::optional<HostPort> address = client_address(proxy);
  if (!address) {
    const uint16_t port = proxy.https_port != 0 ? proxy.https_port : proxy.listen.port;
    return fmt::format("{}/{}", https_origin({endpoint_id + "." + proxy.domain, port}), path);
  }
  // A public address on loopback is a container's published port, where the proxy accepts HTTP only with TLS.
  if (needs_tls(*address) || !proxy.public_address.empty())
    return fmt::format("{}/{}/{}", https_origin(*address), endpoint_id, path);
  if (address->host == "127.0.0.1") address->host = "localhost";
  return fmt::format("http://{}/{}/{}", to_string(*address), endpoint_id, path);
}

}  // namespace helium::api
