// The storage_broker daemon. Safekeepers publish their progress to it, and pageservers and safekeepers subscribe to it.

#include <sys/stat.h>

#include <prometheus/counter.h>
#include <prometheus/gauge.h>
#include <prometheus/registry.h>

#include <nlohmann/json.hpp>

#include <cstdio>

#include "common/auth/identity.h"
#include "common/base/cluster_identity.h"
#include "common/base/daemon.h"
#include "common/base/log.h"
#include "broker/server.h"
#include "common/http/server.h"
#include "common/base/text/program_options.h"
#include "common/io/daemon_user.h"

using namespace helium;

namespace {

// Exports the hub's counts as metrics. The main loop updates them once per second.
class Metrics {
 public:
  explicit Metrics(prometheus::Registry& registry)
      : entries_(
            gauge(registry, "helium_broker_entries", "Number of (timeline, safekeeper) pairs with a stored value")),
        subscribers_(gauge(registry, "helium_broker_subscribers", "Number of open subscriptions")),
        published_(counter(registry, "helium_broker_published_total", "Progress messages received from publishers")),
        delivered_(counter(registry, "helium_broker_delivered_total", "Progress messages sent to subscribers")) {}

  void update(const broker::Hub::Counts& counts) {
    entries_.Set(static_cast<double>(counts.entries));
    subscribers_.Set(static_cast<double>(counts.subscribers));
    published_.Increment(static_cast<double>(counts.published) - published_.Value());
    delivered_.Increment(static_cast<double>(counts.delivered) - delivered_.Value());
  }

 private:
  static prometheus::Gauge& gauge(prometheus::Registry& registry, const char* name, const char* help) {
    return prometheus::BuildGauge().Name(name).Help(help).Register(registry).Add({});
  }
  static prometheus::Counter& counter(prometheus::Registry& registry, const char* name, const char* help) {
    return prometheus::BuildCounter().Name(name).Help(help).Register(registry).Add({});
  }
  prometheus::Gauge& entries_;
  prometheus::Gauge& subscribers_;
  prometheus::Counter& published_;
  prometheus::Counter& delivered_;
};

int report_error(const Error& error) {
  std::fprintf(stderr, "storage_broker: %s\n", error.full_text().c_str());
  return 1;
}

int run(const HostPort& address, const std::optional<HostPort>& http_address) {
  const DirWatch dir(own_cluster().dir);
  if (const auto switched = become_storage_user({}, {}); !switched) return report_error(switched.error());
  auto server = broker::BrokerServer::start(address);
  if (!server) return report_error(server.error());

  const auto registry = std::make_shared<prometheus::Registry>();
  http::Server http(registry);
  Metrics metrics(*registry);
  http.set_status([&] {
    const auto counts = (*server)->counts();
    return nlohmann::json{{"status", "running"}, {"entries", counts.entries}, {"subscribers", counts.subscribers}}
        .dump();
  });
  if (http_address) {
    if (auto started = http.start(*http_address); !started) return report_error(started.error());
  }
  log::info("storage broker started", {{"listen", to_string(HostPort{address.host, (*server)->port()})}});
  int signal = 0;
  while (signal == 0) {
    metrics.update((*server)->counts());
    truncate_log_if_full();
    signal = wait_for_stop(dir, std::chrono::seconds(1));
  }
  log::info("storage broker is stopping", {{"signal", signal}});
  http.stop();
  (*server)->stop();
  return 0;
}

}  // namespace

int main(int argc, char** argv) {
  block_stop_signals();
  raise_descriptor_limit();
  ::umask(0077);  // Other users must not be able to read this daemon's files.
  std::string listen = "127.0.0.1:7470", listen_http;
  ClusterIdentity cluster;
  std::string credentials;
  ProgramOptions app(
      "Helium's storage broker. It relays the progress of safekeepers to pageservers and other safekeepers.");
  app.add_version("storage_broker " HELIUM_VERSION);
  app.add_option("--listen", listen, "Address to listen on for gRPC, as HOST:PORT").show_default();
  app.add_option("--listen-http", listen_http, "Address to serve /metrics and /v1/status on, as HOST:PORT");
  app.add_option("--credentials", credentials, auth::kCredentialsHelp);
  app.add_option("--cluster-id", cluster.id, "Id of the cluster. Processes of other clusters are rejected");
  app.add_option("--cluster-folder", cluster.dir, "Directory of the cluster. The broker exits if it is deleted");
  app.parse_or_exit(argc, argv);
  set_own_cluster(cluster);
  if (const Status adopted = auth::load_credentials(credentials); !adopted) return report_error(adopted.error());

  const auto address = parse_host_port(listen);
  if (!address) return report_error(address.error());
  std::optional<HostPort> http_address;
  if (!listen_http.empty()) {
    const auto parsed = parse_host_port(listen_http);
    if (!parsed) return report_error(parsed.error());
    http_address = *parsed;
  }
  return run(*address, http_address);
}
