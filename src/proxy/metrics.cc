#include "proxy/metrics.h"

#include "common/base/threads/mutex.h"
#include "proxy/session/refusal.h"

namespace helium::proxy {
namespace {

template <typename Builder>
auto& family(Builder builder, prometheus::Registry& registry, const std::string& name, const char* help) {
  return builder.Name("helium_proxy_" + name).Help(help).Register(registry);
}

}  // namespace

using prometheus::BuildCounter, prometheus::BuildGauge, prometheus::BuildHistogram;

Metrics::Metrics()
    : connections(family(BuildGauge(), *registry, "connections", "Open client connections").Add({})),
      evictions(family(BuildCounter(), *registry, "evictions_total",
                       "Unauthenticated connections closed because their limit was reached")
                    .Add({})),
      wake_seconds(
          family(BuildHistogram(), *registry, "wake_seconds", "Time that the control plane took to wake an endpoint")
              .Add({}, std::vector<double>{0.025, 0.05, 0.1, 0.15, 0.25, 0.5, 1, 2.5, 10, 30})),
      sessions_(family(BuildGauge(), *registry, "sessions", "Open sessions of authenticated clients")),
      logins_(family(BuildCounter(), *registry, "logins_total", "Logins that PostgreSQL accepted")),
      ingress_(family(BuildCounter(), *registry, "ingress_bytes_total", "Bytes received from clients after login")),
      egress_(family(BuildCounter(), *registry, "egress_bytes_total", "Bytes sent to clients after login")),
      refusals_(family(BuildCounter(), *registry, "refusals_total", "Connections refused with an error, by SQLSTATE")),
      pool_connections_(family(BuildGauge(), *registry, "pool_connections", "Server connections of the pool")),
      pool_waiting_clients_(family(BuildGauge(), *registry, "pool_waiting_clients",
                                   "Clients that wait for a server connection of the pool")),
      pool_transactions_(
          family(BuildCounter(), *registry, "pool_transactions_total", "Times that the pool lent a server connection")),
      pool_resets_(family(BuildCounter(), *registry, "pool_resets_total",
                          "Times that the pool removed a client's state from a server connection")),
      http_responses_(
          family(BuildCounter(), *registry, "http_responses_total", "Responses to HTTP requests, by status")) {
  http_responses_.Add({{"status", "200"}});
  for (const char* sqlstate :
       {kProtocolViolation, kNotAuthorized, kWrongPassword, kTooManyConnections, kCannotConnectNow, "other"})
    refusals_.Add({{"sqlstate", sqlstate}});
}

std::shared_ptr<Usage> Metrics::usage(const std::string& id, const wire::Route& route) {
  const MutexLock lock(mutex_);
  auto& [usage, used_in_period] = usage_[id];
  used_in_period = period_;
  if (!usage) {
    const std::map<std::string, std::string> labels{
        {"project", route.project}, {"branch", route.branch}, {"endpoint", id}};
    usage = std::make_shared<Usage>(Usage{sessions_.Add(labels), logins_.Add(labels), ingress_.Add(labels),
                                          egress_.Add(labels), pool_connections_.Add(labels),
                                          pool_waiting_clients_.Add(labels), pool_transactions_.Add(labels),
                                          pool_resets_.Add(labels)});
  }
  return usage;
}

void Metrics::remove_idle_endpoints(size_t retained, const std::function<bool(const std::string&)>& exists) {
  const MutexLock lock(mutex_);
  std::multimap<uint64_t, std::string, std::greater<>> idle;  // the most recently used first
  for (auto& [id, entry] : usage_) {
    if (entry.usage.use_count() > 1) entry.used_in_period = period_ + 1;
    if (entry.used_in_period < period_) idle.emplace(entry.used_in_period, id);
  }
  ++period_;
  for (const auto& [period, id] : idle) {
    if (retained > 0 && exists(id))
      --retained;
    else
      remove_series(*usage_.extract(id).mapped().usage);
  }
}

void Metrics::remove_series(Usage& usage) {
  sessions_.Remove(&usage.sessions);
  logins_.Remove(&usage.logins);
  ingress_.Remove(&usage.ingress_bytes);
  egress_.Remove(&usage.egress_bytes);
  pool_connections_.Remove(&usage.pool_connections);
  pool_waiting_clients_.Remove(&usage.pool_waiting_clients);
  pool_transactions_.Remove(&usage.pool_transactions);
  pool_resets_.Remove(&usage.pool_resets);
}

void Metrics::count_http_response(int status) { http_responses_.Add({{"status", std::to_string(status)}}).Increment(); }

void Metrics::count_refusal(const std::string& sqlstate) {
  refusals_.Add({{"sqlstate", refusals_.Has({{"sqlstate", sqlstate}}) ? sqlstate : "other"}}).Increment();
}

}  // namespace helium::proxy
