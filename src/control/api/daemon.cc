#include "control/api/daemon.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <prometheus/counter.h>
#include <prometheus/gauge.h>
#include <prometheus/registry.h>
#include <sys/file.h>

#include "common/base/daemon.h"
#include "common/base/log.h"
#include "common/base/output.h"
#include "common/base/threads/periodic_task.h"
#include "common/base/threads/thread_pool.h"
#include "common/http/basic_server.h"
#include "common/http/client.h"
#include "common/http/server.h"
#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"
#include "common/state/endpoint.h"
#include "common/wire/route.h"
#include "control/admin/protocol.h"
#include "control/api/admission.h"
#include "control/api/api.h"
#include "control/api/api_tls.h"
#include "control/api/console/site.h"
#include "control/api/meters.h"
#include "control/api/reconcilers.h"
#include "control/controller/controller.h"
#include "control/core/endpoints/registration.h"
#include "control/core/endpoints/routes.h"
#include "control/core/operations/command_operations.h"
#include "control/core/events/events.h"
#include "control/election/election.h"
#include "control/election/forwarding.h"
#include "control/election/leadership.h"
#include "control/features/copies/copy.h"
#include "control/features/merges/merge_runner.h"
#include "control/features/upgrade/upgrade.h"
#include "control/nodes/node_api.h"
#include "control/nodes/route_feed.h"
#include "control/store/endpoint_records.h"
#include "control/store/etcd/replica.h"
#include "node/daemons/front.h"
#include "control/features/verification/schedule.h"
#include "control/features/verification/drill_worker.h"
#include "control/api/monitoring/scraping.h"
#include "control/core/computes/replaced_primaries.h"
#include "control/features/sources/copy.h"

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
  void record_running_time(const state::Endpoint& endpoint, double seconds) {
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
  prometheus::Gauge& open_ = add_gauges(*registry, "open_operations", "Number of unfinished operations").Add({});
  std::map<prometheus::Counter*, std::chrono::steady_clock::time_point> last_ran_;
};

Result<Fd> listen_for_commands(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const Fd dir, open_file(cluster.dir() / "run", O_PATH));
  HELIUM_ASSIGN(Fd listener, listen_in(dir, admin::kSocketName));
  if (::fchmodat(dir.get(), admin::kSocketName, 0600, 0) != 0)
    return fail_errno("set the permissions of the admin socket", errno);
  return listener;
}

// Returns 0 if the file is missing. SQLite keeps it open, so a new file cannot get the same number.
ino_t inode_of_state(const state::Cluster& cluster) {
  struct stat file{};
  return ::stat((cluster.dir() / "control.db").c_str(), &file) == 0 ? file.st_ino : 0;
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
  return engine.resume(cluster);
}

// Returns when this process has become the leader. Until then it forwards requests. It exits if it is stopped before.
void follow_until_elected(state::Cluster& cluster, control::Engine& engine, nodes::RouteFeed& route_feed,
                          const DirWatch& dir) {
  log::info("control plane started as a follower");
  while (!election::has_won_election()) {
    if (wait_for_stop(dir, 20ms) != 0) std::_Exit(0);
  }
  if (const Status prepared = prepare_to_lead(cluster, engine, route_feed, dir); !prepared) {
    log::warn("could not take over as the leader, so the control plane restarts", {{"error", prepared.error()}});
    election::resign_leadership();
    std::_Exit(1);
  }
  election::begin_serving_as_leader();
}

Status serve_cluster(control::Engine& engine) {
  HELIUM_ASSIGN(const state::Cluster located, state::Cluster::locate());
  if (!located.exists()) HELIUM_TRY(state::Cluster::open());  // This returns the error for a missing cluster.

  control::use_engine_for_commands(engine);
  engine.set_step_handler(control::StepKind::kCopy, {control::build_copied_timeline});
  engine.set_step_handler(control::StepKind::kCopySource, {sources::copy_source});
  engine.set_step_handler(control::StepKind::kUpgrade,
                          {control::build_upgraded_timeline, control::begin_upgrade_step, control::clean_up_upgrade});
  HELIUM_ASSIGN(const std::shared_ptr<state::Cluster> borrowed, engine.borrow_cluster());
  state::Cluster& cluster = *borrowed;
  const DirWatch dir(cluster.dir());
  const ino_t opened_state = inode_of_state(cluster);
  const state::FrontPorts ports = cluster.config.control.listen;
  HELIUM_TRY(make_dirs(cluster.dir() / "run"));
  HELIUM_ASSIGN(const Fd instance_lock, open_file(cluster.dir() / "run" / "control.lock", O_CREAT | O_RDWR));
  struct flock whole_file{.l_type = F_WRLCK};  // An fcntl lock, which child processes do not inherit.
  if (::fcntl(instance_lock.get(), F_SETLK, &whole_file) != 0)
    return fail(ErrorCode::kExists, "another helium_control is already running for this cluster");
  HELIUM_ASSIGN(Fd api_listener, tcp_listen({ports.host, ports.port}));
  HELIUM_ASSIGN(Fd proxy_listener, control::listen_for_proxy(cluster, wire::kWakeSocket));
  HELIUM_ASSIGN(Fd console_listener, control::listen_for_proxy(cluster, wire::kConsoleSocket));
  HELIUM_ASSIGN(Fd admin_listener, listen_for_commands(cluster));
  (void)verification::remove_abandoned_drill(cluster);  // A follower runs no reconciler that would do this.
  ControlMetrics metrics;
  nodes::NodeReports node_reports;

  controller::Controller placement(engine, node_reports, *metrics.registry);
  http::Server status(metrics.registry);
  status.route("GET", "/v1/reconcilers", election::on_leader("reconcilers", [&](const http::Request&) {
                 return http::Response{200, json_text(engine.queue().statuses())};
               }));
  placement.add_routes(status);
  nodes::add_node_routes(status, engine, node_reports);
  nodes::RouteFeed route_feed(engine, node_reports);
  control::wait_for_routes_at = std::bind_front(&nodes::RouteFeed::wait_for_node, &route_feed);
  route_feed.add_routes(status);
  election::add_leader_routes(status);
  const bool is_replica = state::etcd::is_replica(cluster.dir());
  HELIUM_TRY(election::start_election(cluster));
  status.set_status([] { return R"({"status":"running"})"; });
  HELIUM_TRY(status.start({cluster.config.host, ports.http_port}));
  if (!is_replica) HELIUM_TRY(prepare_to_lead(cluster, engine, route_feed, dir));

  std::atomic<int> active_requests = 0;
  const auto handler = [&](const char* name, auto* serve) {
    return election::on_leader(name, [&, name, serve](const http::Request& request) {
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
  const auto admin_handler = [forwarded = handler("admin", serve_admin)](const http::Request& request) {
    return request.path == std::vector<std::string>{"status"} ? http::Response{200, "{}"} : forwarded(request);
  };
  const auto make_error = [](int code, const std::string& message) { return refusal_response(code, message); };
  const http::Limits limits{.max_connections = 2 * kRequestThreads, .max_workers = kRequestThreads};
  // The leader authenticates the sender of a large body, and the node that receives the body counts its memory.
  LargeBodyBudget body_budget;
  const auto with_large_bodies = [&](const char* name, auto* serve, auto* check) {
    http::BasicServer::Options options{handler(name, serve), make_error, {}, {}, limits};
    options.limits.max_large_body_bytes = kLargeBodyBytesMax;
    const http::Server::Handler check_on_leader = election::on_leader(
        std::string(name) + " body", [&engine, check](const http::Request& request) { return check(engine, request); });
    options.admit_large_body = [&, check_on_leader](const http::Request& request,
                                                    uint64_t bytes) -> http::BasicServer::BodyAdmission {
      const http::Response checked = check_on_leader(request);
      if (checked.status != 200) return std::unexpected(checked);
      const Result<std::shared_ptr<void>> reserved = body_budget.reserve(checked.body, bytes);
      if (reserved) return *reserved;
      return std::unexpected(refusal_response(429, control::public_text(reserved.error()), {{"Retry-After", "1"}}));
    };
    return options;
  };
  http::Limits admin_limits = limits;  // Only the operator can open that socket.
  admin_limits.max_body_bytes = kLargeBodyBytesMax;
  ApiTls tls(engine);
  http::BasicServer::Options api_options = with_large_bodies("api", serve_api, check_large_body);
  api_options.handler = with_scraping(engine, api_options.handler);
  HELIUM_ASSIGN(const auto api_server, http::BasicServer::start(std::move(api_listener), tls.secure(api_options)));
  HELIUM_ASSIGN(
      const auto wake_server,
      http::BasicServer::start(std::move(proxy_listener), {handler("wake", serve_proxy), make_error, {}, {}, limits}));
  HELIUM_ASSIGN(const auto admin_server,
                http::BasicServer::start(std::move(admin_listener), {admin_handler, make_error, {}, {}, admin_limits}));
  HELIUM_ASSIGN(const auto console_server,
                http::BasicServer::start(std::move(console_listener),
                                         with_large_bodies("console", serve_console, check_large_console_body)));
  if (is_replica) placement.start_detection();
  const PeriodicTask timer(control::WorkQueue::kTick, PeriodicTask::FirstRun::kImmediately,
                           [&] { engine.queue().start_due(); });
  if (is_replica) follow_until_elected(cluster, engine, route_feed, dir);
  // The first run of several tasks covers all projects. With many of them, it would delay the first clients.
  const bool delays_tasks = !is_replica && cluster.config.tenants.size() > control::kTenantsCheckedAtStartMax;
  if (delays_tasks && wait_for_stop(dir, 2s) != 0) std::_Exit(0);
  add_state_reconcilers(engine);
  log::info("control plane started", {{"listen", to_string(HostPort{ports.host, ports.port})}});

  for (bool is_reconciling = false; wait_for_stop(dir, 100ms) == 0;) {
    process::reap_daemons();
    // On a full disk, this process may have started with read-only copies of the state.
    if (std::error_code ignored; !cluster.state().can_write() && active_requests == 0 &&
                                 std::filesystem::space(cluster.dir(), ignored).available > (1 << 20)) {
      log::info("the disk has space again, and the next process can write control.db");
      break;
    }
    if (inode_of_state(cluster) != opened_state) {
      log::info("control.db was deleted or replaced");
      break;
    }
    // A command may have started this process in a stopped cluster, where nothing must expire, move or start by itself.
    if (!is_reconciling && (is_reconciling = is_replica || node::is_node_started(cluster))) {
      add_reconcilers(engine, *metrics.registry, std::bind_front(&ControlMetrics::record_running_time, &metrics));
      verification::add_verification_reconciler(engine);
      if (!is_replica) placement.start_detection();
      placement.start();
    }
    if (nodes::should_hand_over_leadership(engine, node_reports)) break;
    if (placement.knows_better_leader()) {
      log::info("another control node may reach more nodes or has better storage, so this one hands over");
      break;
    }
    metrics.update(engine.counts());
  }
  for (int waits = 0; active_requests > 0 && waits < 30; ++waits) std::this_thread::sleep_for(100ms);
  log::info("control plane is stopping", {{"open_operations", engine.counts().open}});
  election::resign_leadership();
  std::_Exit(0);  // Do not join the threads, which may wait for storage for minutes.
}

}  // namespace

Error run_daemon() {
  output_to_log = true;
  log::limit_waits_for_disk();
  http::keep_connections_open();
  state::Cluster::ignores_invalid_edits = true;
  state::Cluster::on_change = control::write_derived_files;
  state::Cluster::documents_for_changes = control::branch_event_documents;
  // These are never destroyed, because tasks may still run when the process exits. The queue limits the threads.
  static auto* const threads = new ThreadPool(/*max_threads=*/SIZE_MAX, /*max_idle_threads=*/24);
  static auto* const queue = new control::WorkQueue({std::bind_front(&ThreadPool::submit, threads)});
  static auto* const engine = new control::Engine(*queue);
  return serve_cluster(*engine).error();
}

}  // namespace helium::api
