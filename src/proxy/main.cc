// helium_proxy is the single entry point for the clients of all endpoints. See src/proxy/README.md.

#include <sys/resource.h>
#include <sys/stat.h>

#include <algorithm>
#include <cstdio>
#include <thread>

#include "common/base/cluster_identity.h"
#include "common/base/daemon.h"
#include "proxy/proxy.h"
#include "common/base/text/program_options.h"

namespace {

using namespace helium;

Status run(proxy::ProxyOptions options, const std::string& listen, const std::string& listen_http,
           const std::vector<std::string>& load_balancers, const std::vector<std::string>& local_networks) {
  HELIUM_ASSIGN(options.address, parse_host_port(listen));
  HELIUM_ASSIGN(options.http_address, parse_host_port(listen_http));
  for (const std::string& text : load_balancers) {
    HELIUM_ASSIGN(const wire::IpRange range, wire::parse_ip_range(text));
    options.limits.load_balancers.push_back(range);
  }
  for (const std::string& text : local_networks) {
    HELIUM_ASSIGN(const wire::IpRange range, wire::parse_ip_range(text));
    options.limits.local_networks.push_back(range);
  }
  return proxy::run_proxy(options);
}

}  // namespace

int main(int argc, char** argv) {
  block_stop_signals();
  raise_descriptor_limit();
  ::umask(0077);
  proxy::ProxyOptions options;
  options.threads = std::clamp(std::thread::hardware_concurrency() / 2, 1u, 8u);
  std::string dir, listen, listen_http;
  std::vector<std::string> load_balancers, local_networks;
  ClusterIdentity cluster;

  ProgramOptions app("Helium's proxy. It terminates TLS, authenticates clients and wakes suspended endpoints.");
  app.add_version("helium_proxy " HELIUM_VERSION);
  app.add_option("--dir", dir, "Cluster directory").required().existing_directory();
  app.add_option("--listen", listen, "HOST:PORT on which to accept PostgreSQL clients").required();
  app.add_option("--listen-http", listen_http, "HOST:PORT on which to serve /metrics and /v1/status").required();
  app.add_option("--https-port", options.https_port, "A second port on which to accept clients, usually 443");
  app.add_option("--load-balancer", load_balancers,
                 "Address, network or range of load balancers, whose connections must begin with a PROXY header");
  app.add_option("--local-network", local_networks,
                 "Address, network or range of clients that may use PostgreSQL's protocol without TLS");
  app.add_option("--public-host", options.public_host, "Name or address to include in the proxy's own certificate");
  app.add_option("--cluster-id", cluster.id, "Cluster id. Processes of other clusters are refused");
  app.add_option("--cluster-folder", cluster.dir, "Cluster directory to report to other processes");
  app.add_flag("--take-over", options.takes_over,
               "Take over the port of the running proxy, which exits when its sessions have ended");
  app.add_flag("--relay", options.uses_relay, "Reach endpoints and the control plane through this node's relay");
  app.add_flag("--allow-superusers", options.limits.allows_superusers,
               "Allow superusers and members of superuser roles to log in");
  app.add_option("--domain", options.domain, "Domain of the endpoints' host names (ID.DOMAIN)").show_default();
  const ProgramOption key = app.add_option("--tls-key", options.key, "Private key of the TLS certificate (PEM file)");
  key.needs(app.add_option("--tls-cert", options.certificate,
                           "TLS certificate for *.DOMAIN (PEM file). By default, the proxy's own CA issues one")
                .needs(key));
  const auto add_number_option = [&app](const std::string& name, uint32_t& value, const char* help) {
    std::string variable = "HELIUM_PROXY_" + name;
    std::ranges::transform(variable, variable.begin(), [](char c) { return c == '-' ? '_' : std::toupper(c); });
    app.add_option("--" + name, value, help).show_default().positive().from_environment(variable);
  };
  add_number_option("threads", options.threads, "Number of threads that serve clients");
  add_number_option("unauthenticated", options.limits.max_unauthenticated,
                    "Maximum number of unauthenticated connections");
  add_number_option("sessions", options.limits.sessions,
                    "Maximum number of sessions. One project can use half of those that the others leave");
  add_number_option("sessions-per-endpoint", options.limits.sessions_per_endpoint,
                    "Maximum number of sessions per endpoint, including clients that wait for it to start");
  add_number_option(
      "guesses-per-minute", options.limits.guesses_per_minute,
      "Number of wrong passwords per minute from one address for one role, after which checks are slowed down");
  add_number_option("login-seconds", options.limits.login_seconds,
                    "Timeout for a client's startup packet, and again for its password exchange");
  add_number_option("wait-seconds", options.limits.wait_seconds,
                    "How long a client waits for its endpoint to start or to have a free connection slot");
  add_number_option("pool-size", options.limits.pool_size,
                    "Maximum number of server connections in an endpoint's pool. A pool also never takes more than 90 "
                    "percent of max_connections");
  add_number_option("pool-wait-seconds", options.limits.pool_wait_seconds,
                    "How long a pooled client waits for a server connection");
  add_number_option("sql-seconds", options.limits.sql_seconds, "How long a request to /sql may wait and run");
  add_number_option("http-megabytes", options.limits.http_megabytes,
                    "Memory for the bodies of HTTP requests and responses. One project can use a quarter of it");
  add_number_option("statement-megabytes", options.limits.statement_megabytes,
                    "Memory for the prepared statements of pooled clients. One project can use a quarter of it, and "
                    "one endpoint an eighth");
  add_number_option("drain-seconds", options.drain_seconds,
                    "How long sessions may continue after a new proxy has taken over");
  app.parse_or_exit(argc, argv);
  set_own_cluster(cluster);
  options.cluster = dir;
  // A session can need two descriptors, so a project that uses its whole share leaves a third of them.
  if (rlimit files{}; ::getrlimit(RLIMIT_NOFILE, &files) == 0)
    options.limits.sessions = static_cast<uint32_t>(std::min<rlim_t>(options.limits.sessions, files.rlim_cur / 3 * 2));

  std::fprintf(stderr, "helium_proxy: %s\n",
               run(options, listen, listen_http, load_balancers, local_networks).error().full_text().c_str());
  return 1;
}
