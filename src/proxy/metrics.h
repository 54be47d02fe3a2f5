// The proxy's metrics, including the usage of each endpoint. See docs/reference/metrics.md.
// No label value comes from an unauthenticated client. Safe from any thread.

#pragma once

#include <prometheus/counter.h>
#include <prometheus/gauge.h>
#include <prometheus/histogram.h>
#include <prometheus/registry.h>

#include <functional>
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
  // Removes the metrics of idle endpoints, except for the `retained` most recently used ones that still exist. An
  // endpoint is idle if nobody has held its Usage since the previous call, so its last values had time to be scraped.
  void remove_idle_endpoints(size_t retained, const std::function<bool(const std::string& id)>& exists);
  void count_refusal(const std::string& sqlstate);
  void count_http_response(int status);

  const std::shared_ptr<prometheus::Registry> registry = std::make_shared<prometheus::Registry>();
  prometheus::Gauge& connections;
  prometheus::Counter& evictions;
  prometheus::Histogram& wake_seconds;

 private:
  struct Entry {
    std::shared_ptr<Usage> usage;
    uint64_t used_in_period = 0;
  };

  void remove_series(Usage& usage);

  prometheus::Family<prometheus::Gauge>& sessions_;
  prometheus::Family<prometheus::Counter>&logins_, &ingress_, &egress_, &refusals_;
  prometheus::Family<prometheus::Gauge>&pool_connections_, &pool_waiting_clients_;
  prometheus::Family<prometheus::Counter>&pool_transactions_, &pool_resets_, &http_responses_;
  Mutex mutex_;
  std::map<std::string, Entry> usage_ GUARDED_BY(mutex_);
  uint64_t period_ GUARDED_BY(mutex_) = 0;  // the number of calls of remove_idle_endpoints()
};

}  // namespace helium::proxy
