// helium_proxy is the single entry point for the clients of all endpoints. See src/proxy/README.md.

#include <sys/stat.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>
#include <thread>

#include "common/base/cluster_identity.h"
#include "common/base/daemon.h"
#include "proxy/proxy.h"

namespace {

using namespace helium;

Status run(proxy::ProxyOptions options, const std::string& listen, const std::string& listen_http) {
  HELIUM_ASSIGN(options.address, parse_host_port(listen));
  HELIUM_ASSIGN(options.http_address, parse_host_port(listen_http));
  return proxy::run_proxy(options);
}

}  // namespace

int main(int argc, char** argv) {
  block_stop_signals();
  raise_descriptor_limit();
  ::umask(0077);
  proxy::ProxyOptions options;
  options.threads = std::clamp(std::thread::hardware_concurrency() / 2, 1u, 8u);
  std::string folder, listen, listen_http;
  ClusterIdentity cluster;

  CLI::App app("Helium's proxy: TLS and authentication for all endpoints; it wakes those that sleep.");
  app.add_option("--dir", folder, "the cluster's folder")->required()->check(CLI::ExistingDirectory);
  app.add_option("--listen", listen, "HOST:PORT for clients")->required();
  app.add_option("--listen-http", listen_http, "HOST:PORT for /metrics and /v1/status")->required();
  app.add_option("--cluster-id", cluster.id, "the cluster's id: processes of another one are refused");
  app.add_option("--cluster-folder", cluster.folder, "where it lies, as others are told");
  app.add_flag("--take-over", options.takes_over, "take the port of the running proxy, which then drains");
  app.add_flag("--allow-superusers", options.limits.allows_superusers, "let superusers and their members log in");
  app.add_option("--domain", options.domain, "an endpoint's host is ID.DOMAIN")->capture_default_str();
  CLI::Option* key = app.add_option("--tls-key", options.key, "the certificate's key (PEM)");
  key->needs(app.add_option("--tls-cert", options.certificate, "a certificate for *.DOMAIN (PEM); else our own CA signs one")
                 ->needs(key));
  const auto number = [&app](const std::string& name, uint32_t& value, const char* help) {
    std::string variable = "HELIUM_PROXY_" + name;
    std::ranges::transform(variable, variable.begin(), [](char c) { return c == '-' ? '_' : std::toupper(c); });
    app.add_option("--" + name, value, help)->capture_default_str()->check(CLI::PositiveNumber)->envname(variable);
  };
  number("threads", options.threads, "that serve clients");
  number("strangers", options.limits.strangers, "connections that are not authenticated yet");
  number("sessions-per-endpoint", options.limits.sessions_per_endpoint, "with those that wait for it");
  number("guesses-per-minute", options.limits.guesses_per_minute, "wrong passwords of one address for one role");
  number("login-seconds", options.limits.login_seconds, "for a client to say who it is, and again to prove it");
  number("wait-seconds", options.limits.wait_seconds, "for an endpoint to start, or to have room");
  number("drain-seconds", options.drain_seconds, "for sessions to end after a successor took over");
  CLI11_PARSE(app, argc, argv);
  set_own_cluster(cluster);
  options.cluster = folder;

  std::fprintf(stderr, "helium_proxy: %s\n", run(options, listen, listen_http).error().message.c_str());
  return 1;
}
