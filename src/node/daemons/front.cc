#include "node/daemons/front.h"

#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "common/base/output.h"
#include "common/http/socket_address.h"
#include "common/process/ports.h"
#include "node/daemons/relay_client.h"

namespace helium::node {
namespace {

Daemon front_daemon(const state::ClusterDir& cluster, const std::string& name, const state::FrontPorts& front) {
  const HostPort address{front.host, front.port};
  Daemon daemon;
  daemon.id = daemon.name = name;
  daemon.program = "helium_" + name;
  daemon.start_message =
      fmt::format("Starting {} at '{}'.", name, name == "control" ? api_url(cluster.config) : to_string(address));
  daemon.arguments = {"--dir", cluster.dir().string()};
  daemon.files = {cluster.dir(), cluster.dir() / (name + ".pid"), cluster.dir() / (name + ".log")};
  // The proxy has no keys to verify tokens, so its status port is on loopback only.
  daemon.status = {name == "proxy" ? "127.0.0.1" : cluster.config.host, front.http_port};
  daemon.ports = {{address, name}, {daemon.status, name + "'s metrics"}};
  daemon.port_conflict_hint = fmt::format("Stop that program, or change the port under \"{}\" in '{}/config.json'.",
                                          name, cluster.display_path());
  return daemon;
}

bool has_relay(const state::ClusterConfig& config) {
  const state::NodeConfig* const own = config.find_node(config.own_node);
  return config.has_network() && runs_relay(*own);
}

// All proxies have the same configuration. If it names the address of one node, each proxy uses that of its own.
state::FrontPorts proxy_ports(const state::ClusterConfig& config) {
  state::FrontPorts ports = config.proxy.listen;
  if (std::ranges::count(config.nodes, ports.host, &state::NodeConfig::host) > 0) ports.host = config.host;
  return ports;
}

}  // namespace

std::vector<Daemon> front_daemons(const state::ClusterDir& cluster) {
  const state::ProxyConfig& config = cluster.config.proxy;
  std::vector<Daemon> daemons{front_daemon(cluster, "control", cluster.config.control.listen)};
  Daemon proxy = front_daemon(cluster, "proxy", proxy_ports(cluster.config));
  proxy.arguments.insert(proxy.arguments.end(), {"--listen", to_string(proxy.ports[0].first), "--listen-http",
                                                 to_string(proxy.status), "--domain", config.domain});
  if (!config.tls_cert.empty())
    proxy.arguments.insert(proxy.arguments.end(), {"--tls-cert", config.tls_cert, "--tls-key", config.tls_key});
  if (cluster.config.has_network()) proxy.arguments.push_back("--relay");
  if (config.allow_superusers) proxy.arguments.push_back("--allow-superusers");
  if (config.https_port != 0) {
    proxy.add_option("--https-port", std::to_string(config.https_port));
    proxy.ports.push_back({{proxy_ports(cluster.config).host, config.https_port}, "proxy's HTTPS"});
  }
  for (const std::string& range : config.load_balancers) proxy.add_option("--load-balancer", range);
  for (const std::string& range : config.local_networks) proxy.add_option("--local-network", range);
  proxy.add_option("--public-host", config.public_address.empty()
                                        ? cluster.config.host
                                        : config.public_address.substr(0, config.public_address.find(':')));
  daemons.push_back(std::move(proxy));
  return daemons;
}

HostPort node_agent_address(const state::ClusterDir& cluster, const state::NodeConfig& node) {
  return node.host.empty() ? http::socket_address(cluster.dir() / "node.sock") : HostPort{node.host, node.port};
}

Daemon node_agent_daemon(const state::ClusterDir& cluster) {
  const HostPort address = node_agent_address(cluster, *cluster.config.find_node(cluster.config.own_node));
  Daemon daemon = front_daemon(cluster, kNodeAgentId, {address.port, address.port, address.host});
  daemon.start_message = "Starting the node agent.";
  daemon.status = address;
  daemon.ports.clear();
  if (!http::is_socket_address(address)) daemon.ports = {{address, "the node agent"}};
  daemon.port_conflict_hint = "Stop that program.";
  return daemon;
}

bool is_node_started(const state::ClusterDir& cluster) { return find_daemon(node_agent_daemon(cluster)).has_value(); }

bool is_cluster_dir_being_deleted(const state::ClusterDir& cluster) {
  const auto is_gone = [](const std::filesystem::path& file) {
    return ::access(file.c_str(), F_OK) != 0 && errno == ENOENT;
  };
  if (!is_gone(cluster.dir() / "control.db")) return false;
  const Daemon agent = node_agent_daemon(cluster);
  return is_gone(agent.files.pid_file) && !was_stopped_by_command(agent);
}

Daemon relay_daemon(const state::ClusterDir& cluster) {
  const HostPort address = relay_address(*cluster.config.find_node(cluster.config.own_node));
  Daemon daemon = front_daemon(cluster, "relay", {address.port, address.port, address.host});
  daemon.program = "helium_node";
  daemon.arguments.push_back("--relay");
  daemon.status = {"127.0.0.1", static_cast<uint16_t>(address.port + 1)};
  daemon.ports = {{address, "the relay"}, {daemon.status, "the relay's status"}};
  daemon.port_conflict_hint = "Stop that program.";
  return daemon;
}

std::vector<Daemon> relay_and_proxy(const state::ClusterDir& cluster) {
  if (!has_relay(cluster.config)) return {};
  std::vector<Daemon> daemons{relay_daemon(cluster)};
  if (cluster.config.runs_role(state::NodeRole::kProxy)) daemons.push_back(front_daemons(cluster).back());
  return daemons;
}

std::vector<Daemon> all_daemons(const state::ClusterDir& cluster) {
  std::vector<Daemon> daemons = storage_daemons(cluster);
  for (Daemon& daemon : front_daemons(cluster)) {
    if (cluster.config.runs_role(daemon.id == "control" ? state::NodeRole::kControl : state::NodeRole::kProxy))
      daemons.push_back(std::move(daemon));
  }
  if (has_relay(cluster.config)) daemons.push_back(relay_daemon(cluster));
  daemons.push_back(node_agent_daemon(cluster));
  return daemons;
}

HostPort local_address(const state::FrontPorts& front) {
  return {front.host == "0.0.0.0" ? "127.0.0.1" : front.host, front.port};
}

std::string api_url(const state::ClusterConfig& config) {
  return fmt::format("http://{}/api/v2", to_string(local_address(config.control.listen)));
}

}  // namespace helium::node
