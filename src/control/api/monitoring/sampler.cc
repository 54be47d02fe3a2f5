#include "control/api/monitoring/sampler.h"

#include <cmath>
#include "common/base/text/json.h"
#include "common/http/client.h"
#include "common/object_store/open_store.h"
#include "common/state/json_documents.h"
#include "control/api/monitoring/chart_store.h"
#include "control/clients/storage_api.h"
#include "control/core/computes/assignments.h"
#include "control/core/computes/node_calls.h"
#include "control/core/units/unit_meter.h"
#include "control/features/people/users.h"
#include "control/store/endpoint_records.h"
#include "control/store/etcd/marker_options.h"
#include "common/state/source_endpoints.h"

namespace helium::api {
namespace {

using nlohmann::json;

constexpr std::chrono::seconds kStatisticsTimeout{3};
constexpr int64_t kSampleSpacingSeconds = 5;

struct LatestSample {
  TenantId project;
  EndpointSample sample;
  ChartPoint point;

  bool is_outdated() const { return std::abs(state::unix_millis() / 1000 - point.time) > kChartGapSeconds; }
};

struct {
  Mutex mutex;
  std::map<std::string, LatestSample> by_endpoint GUARDED_BY(mutex);
} latest_samples;

ChartStore& chart_store(const state::Cluster& cluster) {
  static auto* const store = new ChartStore(cluster.dir() / "charts");
  return *store;
}

ChartStore::OpenStore store_opener(const state::Cluster& cluster) {
  return [&cluster]() -> Result<std::shared_ptr<ObjectStore>> {
    const std::optional<StoreLocation> location = cluster.object_store();
    if (!location) return nullptr;
    HELIUM_ASSIGN(const std::shared_ptr<ObjectStore> store, open_store(*location));
    return fenced_store(store, std::make_shared<Marker>(store, state::control_marker_options(cluster, *location)));
  };
}

// Returns nullopt if the endpoint is not running or does not respond.
std::optional<EndpointSample> measure_endpoint(const state::Cluster& cluster, const state::Endpoint& endpoint,
                                               const ChartPoint& previous) {
  const std::optional<json> counters = fetch_statistics(cluster, endpoint, "counters").value_or(std::nullopt);
  if (!counters) return std::nullopt;
  EndpointSample sample{.totals = {.time = state::unix_millis() / 1000}};
  ChartPoint& totals = sample.totals;
  // A tenant may control the agent, so its numbers get bounds.
  const auto read_number = [&](const char* name, double& value) {
    if (counters->contains(name) && counters->at(name).is_number())
      value = std::clamp(counters->at(name).get<double>(), 0.0, 1e18);
  };
  visit_fields(totals, read_number);
  read_number("started_at", sample.started_at);
  if (const auto metered = control::unit_meter().find(endpoint.name)) {
    sample.is_from_cgroup = true;
    totals.cpu_seconds = metered->group.usage.cpu_seconds;
    totals.memory_bytes = static_cast<double>(metered->group.usage.used_bytes);
  }
  totals.logical_bytes = previous.logical_bytes;
  totals.physical_bytes = previous.physical_bytes;
  // The pageserver lists all relations for the size, so request it once a minute.
  if (totals.time / 60 == previous.time / 60) return sample;
  const std::string path = clients::timeline_path({endpoint.tenant, endpoint.timeline}) + "/size";
  if (const auto size = clients::call_pageserver(cluster.config, "GET", path, nullptr, kStatisticsTimeout)) {
    totals.logical_bytes = static_cast<double>(clients::number_field(*size, "logical_bytes"));
    totals.physical_bytes = static_cast<double>(clients::number_field(*size, "physical_bytes"));
  }
  return sample;
}

void sample_endpoint(const state::Cluster& cluster, const state::Endpoint& endpoint) {
  EndpointSample previous;
  if (const MutexLock lock(latest_samples.mutex); latest_samples.by_endpoint.contains(endpoint.id()))
    previous = latest_samples.by_endpoint[endpoint.id()].sample;
  if (std::abs(state::unix_millis() / 1000 - previous.totals.time) < kSampleSpacingSeconds) return;
  const std::optional<EndpointSample> sample = measure_endpoint(cluster, endpoint, previous.totals);
  if (!sample) return;
  const ChartPoint point = point_between(previous, *sample);
  {
    const MutexLock lock(latest_samples.mutex);
    LatestSample& latest = latest_samples.by_endpoint[endpoint.id()];
    if (latest.point.time > previous.totals.time) return;  // Another thread was faster.
    latest = {endpoint.tenant, *sample, point};
  }
  (void)chart_store(cluster).add(endpoint.id(), point);  // A full disk leaves a gap in the charts.
}

// Each project gets its own task, so that an endpoint that hangs delays no other project.
Status sample_running_endpoints(const state::Cluster& cluster, control::Engine& engine) {
  std::map<TenantId, std::vector<state::Endpoint>> by_project;
  HELIUM_ASSIGN(const std::vector<state::Endpoint> running, control::running_endpoints(cluster));
  for (const state::Endpoint& endpoint : running) {
    if (!state::is_temporary(endpoint) && !state::serves_source(endpoint))
      by_project[endpoint.tenant].push_back(endpoint);
  }
  for (const auto& [tenant, endpoints] : by_project) {
    engine.start_task({"charts"}, to_string(tenant), [endpoints](state::Cluster& own) {
      for (const state::Endpoint& endpoint : endpoints) sample_endpoint(own, endpoint);
    });
  }
  const MutexLock lock(latest_samples.mutex);
  std::erase_if(latest_samples.by_endpoint, [](const auto& each) { return each.second.is_outdated(); });
  return {};
}

}  // namespace

Result<std::optional<json>> fetch_statistics(const state::Cluster& cluster, const state::Endpoint& endpoint,
                                             const std::string& topic) {
  const auto is_running = [&] { return control::compute_state(cluster, endpoint) == state::ComputeState::kRunning; };
  if (!is_running()) return std::nullopt;
  const Result<std::string> text =
      http::expect_ok(control::call_agent(cluster, endpoint, "GET", "/v1/statistics/" + topic, "", kStatisticsTimeout));
  if (!text && !is_running()) return std::nullopt;
  if (!text) return fail(text.error());
  // Names and queries use the encoding of their database, so replace bytes that are not valid UTF-8.
  json body = try_parse_json(parse_json(json_text(*text)).get<std::string>());
  if (!body.is_object()) return fail(ErrorCode::kCorrupt, "the endpoint's statistics are malformed");
  return std::optional<json>(std::in_place, std::move(body));
}

void add_chart_reconcilers(control::Engine& engine) {
  engine.add_reconciler("charts", std::chrono::seconds(kSampleIntervalSeconds), [&engine](state::Cluster& cluster) {
    return people::has_users(cluster) ? sample_running_endpoints(cluster, engine) : Status();
  });
  engine.add_reconciler("chart upload", std::chrono::seconds(30), [](state::Cluster& cluster) {
    return chart_store(cluster).upload(state::unix_millis() / 1000, store_opener(cluster));
  });
  engine.add_reconciler("old charts", std::chrono::hours(6), [](state::Cluster& cluster) {
    if (std::error_code ignored; !std::filesystem::exists(cluster.dir() / "charts", ignored)) return Status();
    const auto is_deleted = [&](const std::string& id) {
      const Result<state::Endpoint> found = control::find_endpoint_by_id(cluster, id);
      return !found && (found.error().code == ErrorCode::kNotFound || found.error().code == kObjectNotFound);
    };
    // The error would be reported for six hours, and the next run removes what this one has left.
    (void)chart_store(cluster).remove_deleted(is_deleted, store_opener(cluster));
    return Status();
  });
}

TimeSeries current_series(const state::Cluster& cluster, const state::Endpoint& endpoint) {
  sample_endpoint(cluster, endpoint);
  return chart_store(cluster).read(endpoint.id(), state::unix_millis() / 1000, store_opener(cluster));
}

std::map<TenantId, ProjectLoad> current_project_loads() {
  std::map<TenantId, ProjectLoad> loads;
  const MutexLock lock(latest_samples.mutex);
  for (const auto& [id, latest] : latest_samples.by_endpoint) {
    if (latest.is_outdated()) continue;
    ProjectLoad& load = loads[latest.project];
    if (latest.point.cpu_seconds > 0) load.cpu_cores += latest.point.cpu_seconds / latest.point.seconds;
    load.memory_bytes += std::fmax(latest.point.memory_bytes, 0);
  }
  return loads;
}

}  // namespace helium::api
