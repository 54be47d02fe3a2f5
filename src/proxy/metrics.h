// The proxy's metrics, including the usage of each endpoint. See docs/reference/metrics.md.
// No label value comes from an unauthenticated client. Safe from any thread.

#pragma once

#include <prometheus/counter.h>
#include <prometheus/gauge.h>
#include <prometheus/histogram.h>
#include <prometheus/registry.h>

#include <map>
#include <memory>

#include "common/base/threads/mutex.h"
#include "proxy/routing/directory.h"

namespace helium::proxy {

// The metrics of one endpoint.
struct Usage {
  prometheus::Gauge& sessions;
  prometheus::Counter& logins;
  prometheus::Counter& ingress_bytes;
  prometheus::Counter& egress_bytes;
  prometheus::Gauge& pool_connections;
  prometheus::Gauge& pool_waiting_clients;
  prometheus::Counter& pool_transactions;
  prometheus::Counter& pool_resets;
};

class Metrics {
 public:
  Metrics();

  // Returns the metrics of the endpoint or branch `id`, and creates them on first use.
  std::shared_ptr<Usage> usage(const std::string& id, const wire::Route& route);
  // Removes the metrics of endpoints that have neither a route nor a session.
  void remove_deleted_endpoints(const Directory& directory);
  void count_refusal(const std::string& sqlstate);
  void count_http_response(int status);

  const std::shared_ptr<prometheus::Registry> registry = std::make_shared<prometheus::Registry>();
  prometheus::Gauge& connections;
  prometheus::Counter& evictions;
  prometheus::Histogram& wake_seconds;

 private:
  prometheus::Family<prometheus::Gauge>& sessions_;
  prometheus::Family<prometheus::Counter>&logins_, &ingress_, &egress_, &refusals_;
  prometheus::Family<prometheus::Gauge>&pool_connections_, &pool_waiting_clients_;
  prometheus::Family<prometheus::Counter>&pool_transactions_, &pool_resets_, &http_responses_;
  Mutex mutex_;
  std::map<std::string, std::shared_ptr<Usage>> usage_ GUARDED_BY(mutex_);
};

}  // namespace helium::proxy
