#include "proxy/metrics.h"

#include <gtest/gtest.h>

#include <set>

namespace helium::proxy {
namespace {

using EndpointIds = std::set<std::string>;

// Returns the endpoints that still have any series after one removal.
EndpointIds after_removal(Metrics& metrics, size_t retained) {
  metrics.remove_idle_endpoints(retained, [](const std::string& id) { return id != "deleted"; });
  EndpointIds ids;
  for (const prometheus::MetricFamily& family : metrics.registry->Collect()) {
    for (const prometheus::ClientMetric& series : family.metric) {
      for (const auto& [name, value] : series.label) {
        if (name == "endpoint") ids.insert(value);
      }
    }
  }
  return ids;
}

TEST(ProxyMetrics, KeepsTheMostRecentlyUsedIdleEndpointsThatExist) {
  Metrics metrics;
  for (const char* id : {"a", "b", "c"}) metrics.usage(id, {})->logins.Increment();
  EXPECT_EQ(after_removal(metrics, 0), (EndpointIds{"a", "b", "c"}));
  for (const char* id : {"b", "deleted"}) metrics.usage(id, {});
  EXPECT_EQ(after_removal(metrics, 9), (EndpointIds{"a", "b", "c", "deleted"}));
  EXPECT_EQ(after_removal(metrics, 9), (EndpointIds{"a", "b", "c"}));
  EXPECT_EQ(after_removal(metrics, 1), EndpointIds{"b"});
  EXPECT_EQ(metrics.usage("a", {})->logins.Value(), 0);
  EXPECT_EQ(metrics.usage("b", {})->logins.Value(), 1);
}

TEST(ProxyMetrics, KeepsAnEndpointForAWholePeriodAfterItsLastSession) {
  Metrics metrics;
  std::shared_ptr<Usage> session = metrics.usage("a", {});
  for (int i = 0; i < 3; ++i) EXPECT_EQ(after_removal(metrics, 0), EndpointIds{"a"});
  session.reset();
  EXPECT_EQ(after_removal(metrics, 0), EndpointIds{"a"});
  EXPECT_EQ(after_removal(metrics, 0), EndpointIds{});
}

}  // namespace
}  // namespace helium::proxy
