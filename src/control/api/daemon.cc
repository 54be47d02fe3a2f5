#include "control/api/daemon.h"

#include <fcntl.h>
#include <prometheus/counter.h>
#include <prometheus/gauge.h>
#include <prometheus/registry.h>
#include <sys/file.h>

#include "common/base/daemon.h"
#include "common/base/log.h"
#include "common/base/output.h"
#include "common/base/threads/periodic_task.h"
#include "control/core/endpoints/endpoint_keys.h"
#include "control/core/housekeeper.h"
#include "control/core/endpoints/hung_agents.h"
#include "control/core/endpoints/routes.h"
#include "control/api/api.h"
#include "control/api/health_meter.h"
#include "control/api/input.h"
#include "control/api/handlers/schedules.h"
#include "control/api/storage_meter.h"
#include "common/http/basic_server.h"
#include "common/http/server.h"
#include "common/io/durable_file.h"

namespace helium::control_api {
namespace {

using namespace std::chrono_literals;

class ControlMetrics {
 public:
  const std::shared_ptr<prometheus::Registry> registry = std::make_shared<prometheus::Registry>();

  void answered(const char* server, int status, std::chrono::duration<double> took) {
    requests_.Add({{"server", server}, {"status", std::to_string(status)}}).Increment();
    request_seconds_.Add({{"server", server}}).Increment(took.count());
  }
  void update(const Engine::Counts& counts) {
    open_.Set(static_cast<double>(counts.open));
    for (const auto& [outcome, count] :
         {std::pair("finished", counts.finished), {"failed", counts.failed}, {"retried", counts.retries}}) {
      prometheus::Counter& counter = operations_.Add({{"outcome", outcome}});
      counter.Increment(static_cast<double>(count) - counter.Value());
    }
  }
  // Adds to an endpoint's running time, and removes the series of endpoints that have not run for an hour. Only one
  // thread may call it.
  void ran(const Endpoint& endpoint, double seconds) {
    auto& series = compute_seconds_.Add(
        {{"project", to_string(endpoint.tenant)}, {"branch", endpoint.branch_id}, {"endpoint", endpoint.id()}});
    series.Increment(seconds);
    const auto now = last_ran_[&series] = std::chrono::steady_clock::now();
    std::erase_if(last_ran_,
                  [&](const auto& each) { return now - each.second > 1h && (compute_seconds_.Remove(each.first), true); });
  }

 private:
  using Counters = prometheus::Family<prometheus::Counter>;
  Counters& counters(const std::string& name, const char* help) {
    return prometheus::BuildCounter().Name("helium_control_" + name).Help(help).Register(*registry);
  }
  Counters& requests_ = counters("requests_total", "Number of API requests and of wake requests from the proxy");
  Counters& request_seconds_ = counters("request_seconds_total", "Total time spent serving requests");
  Counters& operations_ = counters("operations_total", "Number of operations that finished, failed or were retried");
  Counters& compute_seconds_ = counters("compute_seconds_total", "Total running time of the endpoint");
  prometheus::Gauge& open_ = prometheus::BuildGauge()
                                 .Name("helium_control_open_operations")
                                 .Help("Number of unfinished operations")
                                 .Register(*registry)
                                 .Add({});
  std::map<prometheus::Counter*, std::chrono::steady_clock::time_point> last_ran_;
};

// Upgrades the state of earlier releases, because the API can rename branches. Moves tenants out of config.json, and
// adds the branch id to endpoints that identify their branch by name.
Status upgrade_state(Cluster& cluster) {
  const auto is_earlier = [&](const Endpoint& endpoint) {
    const std::filesystem::path file = cluster.endpoint_files(endpoint.name).folder / "endpoint.json";
    const auto stored = decode_endpoint(read_registration(cluster, file).value_or(""));
    return stored && stored->branch_id.empty() && !endpoint.branch_id.empty();
  };
  for (const Endpoint& endpoint : load_endpoints(cluster)) {
    if (is_earlier(endpoint)) HELIUM_TRY(store_endpoint(cluster, endpoint));
  }
  return cluster.has_earlier_format() ? cluster.store() : Status();
}

// Starts a task that calls `work` with `state` at once, and then at intervals.
template <typename State, typename Work>
PeriodicTask repeat(std::chrono::seconds interval, std::shared_ptr<State> state, Work work) {
  return {interval, PeriodicTask::FirstRun::kImmediately, [state, work]() mutable { work(*state); }};
}

std::vector<PeriodicTask> start_background_tasks(Engine& engine, ControlMetrics& metrics) {
  std::vector<PeriodicTask> tasks;
  const auto housekeep = [last_error = std::string()](Housekeeper& housekeeper) mutable {
    const Status done = housekeeper.tick();
    if (!done && std::exchange(last_error, done.error().full_text()) != done.error().full_text())
      log::warn("housekeeping failed and will be retried", {{"error", done.error()}});
  };
  tasks.push_back(
      repeat(1s, std::make_shared<Housekeeper>(engine, std::bind_front(&ControlMetrics::ran, &metrics)), housekeep));
  // Ignore errors here, because housekeeping logs the same failures.
  tasks.push_back(repeat(5s, std::make_shared<Scheduler>(engine), [](Scheduler& scheduler) { (void)scheduler.tick(); }));
  // This is a separate task, because housekeeping sends requests to agents and so may wait for a hung one.
  tasks.push_back(repeat(1s, std::make_shared<HungAgents>(), [&engine](HungAgents& hung) {
    if (const auto cluster = engine.borrow_cluster()) hung.replace(**cluster);
  }));
  tasks.push_back(repeat(5s, std::make_shared<StorageMeter>(*metrics.registry), [&engine](StorageMeter& meter) {
    if (const auto cluster = engine.borrow_cluster()) meter.measure(**cluster);
  }));
  tasks.push_back(repeat(5s, std::make_shared<HealthMeter>(*metrics.registry), [&engine](HealthMeter& meter) {
    if (const auto cluster = engine.borrow_cluster()) meter.measure((*cluster)->config);
  }));
  return tasks;
}

Status serve_cluster() {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  const FolderWatch folder(cluster.folder());
  const FrontPorts ports = cluster.config.control.listen;
  HELIUM_TRY(make_folders(cluster.folder() / "run"));
  HELIUM_ASSIGN(const Fd only_one, open_file(cluster.folder() / "run" / "control.lock", O_CREAT | O_RDWR));
  struct flock whole{.l_type = F_WRLCK};  // An fcntl lock, which child processes do not inherit.
  if (::fcntl(only_one.get(), F_SETLK, &whole) != 0) return fail(ErrorCode::kExists, "another helium_control is already running for this cluster");
  HELIUM_ASSIGN(Fd api_listener, tcp_listen({ports.host, ports.port}));
  HELIUM_ASSIGN(Fd proxy_listener, listen_for_wakes(cluster));
  ControlMetrics metrics;
  http::Server status(metrics.registry);
  status.set_status([] { return R"({"status":"running"})"; });
  // Start this before taking the cluster lock, because the starting command holds that lock while it polls this port.
  HELIUM_TRY(status.start({cluster.config.host, ports.http_port}));
  {
    Result<ClusterLock> lock = cluster.take_lock();
    while (!lock && lock.error().code == ErrorCode::kTimeout && wait_for_stop(folder, 0ms) == 0) lock = cluster.take_lock();
    if (!lock) return fail(lock.error());
    HELIUM_TRY(cluster.load());
    HELIUM_TRY(upgrade_state(cluster));
    HELIUM_TRY(publish_all_routes(cluster));
  }
  Engine engine;
  HELIUM_TRY(engine.resume(cluster));

  std::atomic<int> being_served = 0;
  const auto handler = [&](const char* name, auto* serve) {
    return [&, name, serve](const http::Request& request) {
      const auto begin = std::chrono::steady_clock::now();
      ++being_served;
      http::Response response = serve(engine, request);
      --being_served;
      metrics.answered(name, response.status, std::chrono::steady_clock::now() - begin);
      return response;
    };
  };
  const auto make_error = [](int code, const std::string& message) {
    return http::Response{code, json_text({{"code", ""}, {"message", message}})};
  };
  HELIUM_ASSIGN(const auto api_server,
                http::BasicServer::start(std::move(api_listener), {handler("api", serve_api), make_error}));
  HELIUM_ASSIGN(const auto wake_server,
                http::BasicServer::start(std::move(proxy_listener), {handler("wake", serve_proxy), make_error}));
  const std::vector<PeriodicTask> tasks = start_background_tasks(engine, metrics);
  log::info("control plane started", {{"listen", to_string(HostPort{ports.host, ports.port})}});

  while (wait_for_stop(folder, 100ms) == 0) {
    engine.retry_due();
    metrics.update(engine.counts());
  }
  for (int waits = 0; being_served > 0 && waits < 30; ++waits) std::this_thread::sleep_for(100ms);
  log::info("control plane is stopping", {{"open_operations", engine.counts().open}});
  std::_Exit(0);  // Do not join the threads, which may wait for storage for minutes.
}

}  // namespace

Error run_daemon() {
  speaks_to_log = true;
  Cluster::on_change = publish_changes;
  return serve_cluster().error();
}

}  // namespace helium::control_api
