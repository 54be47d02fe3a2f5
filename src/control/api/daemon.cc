#include "control/api/daemon.h"

#include <fcntl.h>
#include <prometheus/counter.h>
#include <prometheus/gauge.h>
#include <prometheus/registry.h>
#include <sys/file.h>

#include "common/base/daemon.h"
#include "common/base/heap.h"
#include "common/base/log.h"
#include "common/base/output.h"
#include "common/base/threads/periodic_task.h"
#include "control/api/access/derived_access.h"
#include "control/core/endpoints/endpoint_keys.h"
#include "control/core/endpoints/endpoint_node.h"
#include "control/core/housekeeper.h"
#include "control/core/endpoints/hung_agents.h"
#include "control/core/endpoints/routes.h"
#include "control/core/saved_caches/cache_budget.h"
#include "control/core/webhooks/dispatcher.h"
#include "control/core/webhooks/events.h"
#include "control/api/admission.h"
#include "control/core/safekeeper_repair.h"
#include "control/core/tokens/jwks_fetch.h"
#include "control/api/api.h"
#include "control/api/api_tls.h"
#include "control/api/console/background.h"
#include "control/api/console/site.h"
#include "control/api/endpoint_metrics.h"
#include "control/api/health_meter.h"
#include "control/api/input.h"
#include "control/api/handlers/schedules.h"
#include "control/api/storage_meter.h"
#include "common/http/basic_server.h"
#include "control/api/large_bodies.h"
#include "common/http/server.h"
#include "common/io/durable_file.h"
#include "common/wire/route.h"
#include "control/core/admin_socket.h"
#include "control/core/endpoints/endpoint_records.h"
#include "control/core/endpoints/running_endpoints.h"
#include "control/backup/state_upload.h"
#include "control/node/leader/election.h"
#include "control/node/leader/forwarding.h"
#include "control/node/leadership.h"
#include "control/nodes/node_api.h"
#include "control/nodes/route_feed.h"
#include "control/controller/controller.h"
#include "control/jobs/computes.h"
#include "control/merges/merge_runner.h"
#include "control/state/etcd/replica.h"
#include "control/core/units/local_limits.h"
#include "control/core/units/unit_meter.h"
#include "control/core/frozen/freezer.h"

namespace helium::api {
namespace {

using namespace std::chrono_literals;

class ControlMetrics {
 public:
  const std::shared_ptr<prometheus::Registry> registry = std::make_shared<prometheus::Registry>();

  void record_request(const char* server, int status, std::chrono::duration<double> duration) {
    requests_.Add({{"server", server}, {"status", std::to_string(status)}}).Increment();
    request_seconds_.Add({{"server", server}}).Increment(duration.count());
  }
  void update(const control::Engine::Counts& counts) {
    open_.Set(static_cast<double>(counts.open));
    for (const auto& [outcome, count] :
         {std::pair("finished", counts.finished), {"failed", counts.failed}, {"retried", counts.retries}}) {
      prometheus::Counter& counter = operations_.Add({{"outcome", outcome}});
      counter.Increment(static_cast<double>(count) - counter.Value());
    }
  }
  // Adds `seconds` to the Prometheus counter of the endpoint's running time, and removes the counters of endpoints that
  // have not run for an hour. Only one thread may call it.
  void record_running_time(const control::Endpoint& endpoint, double seconds) {
    auto& series = compute_seconds_.Add(
        {{"project", to_string(endpoint.tenant)}, {"branch", endpoint.branch_id}, {"endpoint", endpoint.id()}});
    series.Increment(seconds);
    const auto now = last_ran_[&series] = std::chrono::steady_clock::now();
    std::erase_if(last_ran_, [&](const auto& each) {
      return now - each.second > 1h && (compute_seconds_.Remove(each.first), true);
    });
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

// Copies the ALTER SYSTEM settings of the endpoints that run, or have just stopped, to control.db. A failure is retried
// at the next call, or at the endpoint's next start.
void import_changed_settings(const state::Cluster& cluster, control::RunningEndpoints& running) {
  std::vector<control::Endpoint> stopped;
  std::vector<control::Endpoint> endpoints = running.list(cluster, &stopped);
  endpoints.insert(endpoints.end(), stopped.begin(), stopped.end());
  for (const control::Endpoint& each : endpoints) {
    // The controller learns of a change on another node.
    if (control::is_local(cluster.config, each)) (void)control::import_system_settings(cluster, each);
  }
}

// Starts a task that calls `work` with `state` at once, and then at intervals.
template <typename State, typename Work>
PeriodicTask repeat(std::chrono::seconds interval, std::shared_ptr<State> state, Work work) {
  return {interval, PeriodicTask::FirstRun::kImmediately, [state, work]() mutable { work(*state); }};
}

std::vector<PeriodicTask> start_background_tasks(control::Engine& engine, ControlMetrics& metrics) {
  std::vector<PeriodicTask> tasks;
  const auto housekeep = [last_error = std::string()](control::Housekeeper& housekeeper) mutable {
    const Status done = housekeeper.tick();
    if (!done && std::exchange(last_error, done.error().full_text()) != done.error().full_text())
      log::warn("housekeeping failed and will be retried", {{"error", done.error()}});
  };
  tasks.push_back(repeat(
      1s,
      std::make_shared<control::Housekeeper>(engine, std::bind_front(&ControlMetrics::record_running_time, &metrics)),
      housekeep));
  // Resume the operations of commands that died before they had handed them over. A failure is retried next time.
  tasks.emplace_back(2s, PeriodicTask::FirstRun::kImmediately, [&engine] {
    if (const auto cluster = engine.borrow_cluster()) (void)engine.resume(**cluster);
  });
  tasks.emplace_back(1s, PeriodicTask::FirstRun::kImmediately, [&engine] {
    if (const auto cluster = engine.borrow_cluster()) (void)nodes::maintain_nodes(**cluster);  // It is retried.
  });
  tasks.emplace_back(2s, PeriodicTask::FirstRun::kImmediately, [&engine] {
    if (const auto cluster = engine.borrow_cluster()) (void)end_grants_without_source(**cluster);  // It is retried.
  });
  // Remove what jobs have left behind. A failure is retried next time.
  tasks.emplace_back(2s, PeriodicTask::FirstRun::kImmediately, [&engine] {
    const state::UnixMillis now = state::unix_millis();
    if (const auto cluster = engine.borrow_cluster()) {
      jobs::remove_old_jobs(**cluster, now);
      (void)jobs::remove_abandoned_computes(**cluster);
    }
  });
  tasks.emplace_back(1s, PeriodicTask::FirstRun::kImmediately, [&engine] { merges::start_waiting_jobs(engine); });
  tasks.emplace_back(5s, PeriodicTask::FirstRun::kImmediately,
                     [&engine, tenants = state::TenantFilter(merges::has_hidden_snapshots)]() mutable {
                       merges::clean_up_merge_requests(engine, tenants);
                     });
  // Take scheduled snapshots. Errors of tick() are ignored, because the Housekeeper task logs the same failures.
  tasks.push_back(
      repeat(5s, std::make_shared<Scheduler>(engine), [](Scheduler& scheduler) { (void)scheduler.tick(); }));
  tasks.push_back(
      repeat(1s, std::make_shared<control::HungAgentMonitor>(engine), [&engine](control::HungAgentMonitor& hung) {
        if (const auto cluster = engine.borrow_cluster()) hung.replace_hung(**cluster);
      }));
  tasks.push_back(repeat(5s, std::make_shared<StorageMeter>(engine, *metrics.registry), [&engine](StorageMeter& meter) {
    if (const auto cluster = engine.borrow_cluster()) meter.measure(**cluster);
  }));
  const auto check_storage = [&engine,
                              repair = std::make_shared<control::SafekeeperRepair>(engine)](HealthMeter& meter) {
    const auto cluster = engine.borrow_cluster();
    if (!cluster) return;
    repair->observe(**cluster, meter.measure(**cluster));
  };
  tasks.push_back(repeat(5s, std::make_shared<HealthMeter>(*metrics.registry), check_storage));
  tasks.push_back(
      repeat(1s, std::make_shared<control::RunningEndpoints>(), [&engine](control::RunningEndpoints& running) {
        if (const auto cluster = engine.borrow_cluster()) import_changed_settings(**cluster, running);
      }));
  tasks.push_back(
      repeat(kSampleInterval, std::make_shared<control::RunningEndpoints>(),
             [&engine, jobs = std::make_shared<control::BackgroundWork>(engine)](control::RunningEndpoints& running) {
               if (const auto cluster = engine.borrow_cluster()) sample_running_endpoints(**cluster, running, *jobs);
             }));
  tasks.push_back(repeat(1s, std::make_shared<control::RunningEndpoints>(),
                         [&engine, freezer = control::Freezer()](control::RunningEndpoints& running) mutable {
                           const auto cluster = engine.borrow_cluster();
                           if (!cluster) return;
                           // With nodes, each helium_node updates the limits on its machine.
                           if (const state::ClusterConfig& config = (*cluster)->config; config.nodes.empty()) {
                             const auto limited = config.compute_limits.enabled ? running.list(**cluster)
                                                                                : std::vector<control::Endpoint>();
                             control::update_limits(**cluster, limited);
                             freezer.tick(**cluster, limited);
                           }
                           control::unit_meter().measure(**cluster);
                         }));
  tasks.emplace_back(60s, PeriodicTask::FirstRun::kImmediately, [&engine] {
    if (const auto cluster = engine.borrow_cluster()) upload_audit_log(**cluster);
  });
  tasks.push_back(repeat(1s, std::make_shared<backup::ContinuousUpload>(), [&engine](backup::ContinuousUpload& upload) {
    if (const auto cluster = engine.borrow_cluster()) upload.tick(**cluster);
  }));
  tasks.push_back(
      repeat(2s, std::make_shared<control::JwksRefresher>(engine), [](control::JwksRefresher& keys) { keys.tick(); }));
  tasks.push_back(repeat(1s, std::make_shared<control::WebhookDispatcher>(engine),
                         [](control::WebhookDispatcher& webhooks) { webhooks.tick(); }));
  tasks.push_back(repeat(5s, std::make_shared<control::SavedCacheBudget>(),
                         [&engine, running = control::RunningEndpoints()](control::SavedCacheBudget& budget) mutable {
                           const auto cluster = engine.borrow_cluster();
                           if (!cluster || !(*cluster)->config.nodes.empty())
                             return;  // With nodes, each helium_node does this.
                           std::vector<control::Endpoint> stopped;
                           for (const control::Endpoint& each : running.list(**cluster, &stopped))
                             budget.on_endpoint_used(each.name);
                           for (const control::Endpoint& each : stopped) budget.on_endpoint_used(each.name);
                           budget.enforce(**cluster);
                         }));
  tasks.emplace_back(60s, PeriodicTask::FirstRun::kAfterInterval, release_free_heap_memory);
  return tasks;
}

Status prepare_to_lead(state::Cluster& cluster, control::Engine& engine, nodes::RouteFeed& route_feed,
                       const DirWatch& dir) {
  HELIUM_TRY(nodes::RouteFeed::claim_routes(cluster));
  {
    Result<state::ClusterLock> lock = cluster.take_lock();
    while (!lock && lock.error().code == ErrorCode::kTimeout && wait_for_stop(dir, 0ms) == 0)
      lock = cluster.take_lock();
    if (!lock) return fail(lock.error());
    HELIUM_TRY(cluster.load());
    HELIUM_TRY(control::sync_derived_files(cluster));
    HELIUM_TRY(control::publish_routes_at_start(cluster));
  }
  HELIUM_TRY(route_feed.start(cluster));
  HELIUM_TRY(jobs::open_jobs(cluster));
  merges::enable_merge_runner();
  return engine.resume(cluster);
}

// Returns when this process has become the leader. Until then it forwards requests. It exits if it is stopped before.
void follow_until_elected(state::Cluster& cluster, control::Engine& engine, nodes::RouteFeed& route_feed,
                          const DirWatch& dir) {
  log::info("control plane started as a follower");
  while (!node::has_won_election()) {
    if (wait_for_stop(dir, 20ms) != 0) std::_Exit(0);
  }
  if (const Status prepared = prepare_to_lead(cluster, engine, route_feed, dir); !prepared) {
    log::warn("could not take over as the leader, so the control plane restarts", {{"error", prepared.error()}});
    node::resign_leadership();
    std::_Exit(1);
  }
  node::begin_serving_as_leader();
}

Status serve_cluster() {
  HELIUM_ASSIGN(const state::Cluster located, state::Cluster::locate());
  if (!located.exists()) HELIUM_TRY(state::Cluster::open());  // This returns the error for a missing cluster.
  control::Engine engine;
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> borrowed, engine.borrow_cluster());
  state::Cluster& cluster = *borrowed;
  const DirWatch dir(cluster.dir());
  const state::FrontPorts ports = cluster.config.control.listen;
  HELIUM_TRY(make_dirs(cluster.dir() / "run"));
  HELIUM_ASSIGN(const Fd instance_lock, open_file(cluster.dir() / "run" / "control.lock", O_CREAT | O_RDWR));
  struct flock whole_file{.l_type = F_WRLCK};  // An fcntl lock, which child processes do not inherit.
  if (::fcntl(instance_lock.get(), F_SETLK, &whole_file) != 0)
    return fail(ErrorCode::kExists, "another helium_control is already running for this cluster");
  HELIUM_ASSIGN(Fd api_listener, tcp_listen({ports.host, ports.port}));
  HELIUM_ASSIGN(Fd proxy_listener, control::listen_for_proxy(cluster, wire::kWakeSocket));
  HELIUM_ASSIGN(Fd console_listener, control::listen_for_proxy(cluster, wire::kConsoleSocket));
  HELIUM_ASSIGN(Fd admin_listener, control::listen_for_commands(cluster));
  ControlMetrics metrics;
  nodes::NodeReports node_reports;
  controller::Controller placement(engine, node_reports, *metrics.registry);
  http::Server status(metrics.registry);
  placement.add_routes(status);
  nodes::add_node_routes(status, engine, node_reports);
  nodes::RouteFeed route_feed(engine);
  route_feed.add_routes(status);
  add_endpoint_metrics_routes(status, engine);
  node::add_leader_routes(status);
  const bool is_replica = state::etcd::is_replica(cluster.dir());
  HELIUM_TRY(node::start_election(cluster));
  status.set_status([] { return R"({"status":"running"})"; });
  HELIUM_TRY(status.start({cluster.config.host, ports.http_port}));
  if (!is_replica) HELIUM_TRY(prepare_to_lead(cluster, engine, route_feed, dir));

  std::atomic<int> active_requests = 0;
  const auto handler = [&](const char* name, auto* serve) {
    return node::on_leader(name, [&, name, serve](const http::Request& request) {
      const auto begin = std::chrono::steady_clock::now();
      ++active_requests;
      const uint64_t routes_before = route_feed.position();
      http::Response response = serve(engine, request);
      // A client that has seen a change must find it at every proxy. A wake must not wait for a node that is down.
      if (std::string_view(name) != "wake") route_feed.wait_until_applied(routes_before);
      --active_requests;
      metrics.record_request(name, response.status, std::chrono::steady_clock::now() - begin);
      return response;
    });
  };
  // A command asks for the status to learn whether this process runs.
  const auto admin_handler = [&engine, forwarded = handler("admin", serve_admin)](const http::Request& request) {
    return request.path == std::vector<std::string>{"status"} ? serve_admin(engine, request) : forwarded(request);
  };
  const auto make_error = [](int code, const std::string& message) {
    return http::Response{code, control::json_text({{"code", ""}, {"message", message}})};
  };
  const http::Limits limits{.max_connections = 2 * kRequestThreads, .max_workers = kRequestThreads};
  // The leader authenticates the sender of a large body, and the node that receives the body counts its memory.
  LargeBodyBudget body_budget;
  const auto with_large_bodies = [&](const char* name, auto* serve, auto* check) {
    http::BasicServer::Options options{handler(name, serve), make_error, {}, {}, limits};
    options.limits.max_large_body_bytes = kLargeBodyBytesMax;
    const http::Server::Handler check_on_leader = node::on_leader(
        std::string(name) + " body", [&engine, check](const http::Request& request) { return check(engine, request); });
    options.admit_large_body = [&, check_on_leader](const http::Request& request,
                                                    uint64_t bytes) -> http::BasicServer::BodyAdmission {
      const http::Response checked = check_on_leader(request);
      if (checked.status != 200) return std::unexpected(checked);
      const Result<std::shared_ptr<void>> reserved = body_budget.reserve(checked.body, bytes);
      if (reserved) return *reserved;
      http::Response busy = make_error(429, control::public_text(reserved.error()));
      busy.headers.emplace_back("Retry-After", "1");
      return std::unexpected(busy);
    };
    return options;
  };
  http::Limits admin_limits = limits;  // Only the operator can open that socket.
  admin_limits.max_body_bytes = kLargeBodyBytesMax;
  ApiTls tls(engine);
  HELIUM_ASSIGN(const auto api_server,
                http::BasicServer::start(std::move(api_listener),
                                         tls.secure(with_large_bodies("api", serve_api, check_large_body))));
  HELIUM_ASSIGN(
      const auto wake_server,
      http::BasicServer::start(std::move(proxy_listener), {handler("wake", serve_proxy), make_error, {}, {}, limits}));
  HELIUM_ASSIGN(const auto admin_server,
                http::BasicServer::start(std::move(admin_listener), {admin_handler, make_error, {}, {}, admin_limits}));
  HELIUM_ASSIGN(const auto console_server,
                http::BasicServer::start(std::move(console_listener),
                                         with_large_bodies("console", serve_console, check_large_console_body)));
  placement.start_detection();
  if (is_replica) follow_until_elected(cluster, engine, route_feed, dir);
  // The first run of several tasks covers all projects. With many of them, it would delay the first clients.
  const bool delays_tasks =
      cluster.config.nodes.empty() && cluster.config.tenants.size() > control::kTenantsCheckedAtStartMax;
  if (delays_tasks && wait_for_stop(dir, 2s) != 0) std::_Exit(0);
  const std::vector<PeriodicTask> tasks = start_background_tasks(engine, metrics);
  placement.start();
  log::info("control plane started", {{"listen", to_string(HostPort{ports.host, ports.port})}});

  while (wait_for_stop(dir, 100ms) == 0) {
    if (!cluster.config.nodes.empty() && nodes::should_hand_over_leadership(engine, node_reports)) break;
    if (placement.knows_better_leader()) {
      log::info("another control node reaches a node that this one does not, so this one hands over");
      break;
    }
    engine.retry_due();
    metrics.update(engine.counts());
  }
  for (int waits = 0; active_requests > 0 && waits < 30; ++waits) std::this_thread::sleep_for(100ms);
  log::info("control plane is stopping", {{"open_operations", engine.counts().open}});
  node::resign_leadership();
  std::_Exit(0);  // Do not join the threads, which may wait for storage for minutes.
}

}  // namespace

Error run_daemon() {
  output_to_log = true;
  state::Cluster::ignores_invalid_edits = true;
  state::Cluster::on_change = control::publish_changes;
  state::Cluster::documents_for_changes = control::branch_event_documents;
  return serve_cluster().error();
}

}  // namespace helium::api
