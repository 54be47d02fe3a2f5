#include "proxy/proxy.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <sys/signalfd.h>
#include <sys/stat.h>

#include <boost/asio/executor_work_guard.hpp>
#include <csignal>
#include <deque>
#include <thread>

#include "common/auth/random.h"
#include "common/base/heap.h"
#include "common/base/log.h"
#include "common/base/readiness.h"
#include "common/base/threads/periodic_task.h"
#include "common/http/server.h"
#include "common/io/accept_backoff.h"
#include "common/io/daemon_user.h"
#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"
#include "proxy/handover.h"
#include "proxy/session/cancel_request.h"
#include "proxy/session/connection.h"
#include <future>
#include "proxy/routing/relay_request.h"

namespace helium::proxy {
namespace {

// The series of an endpoint take 5 kB of memory, and time in every scrape.
constexpr size_t kIdleEndpointsWithMetrics = 1000;

// The sockets that are opened before root privileges are dropped.
struct Listeners : ListeningSockets {
  Fd predecessor;  // invalid if there is no predecessor
  Fd cancel_keys;  // invalid without a relay
};

Result<Bytes> load_or_create_secret(const std::filesystem::path& path) {
  if (::access(path.c_str(), F_OK) != 0) HELIUM_TRY(write_durable(path, auth::random_bytes(32)));
  return read_file(path);
}

Result<Fd> listen_for_clients(const HostPort& address) {
  HELIUM_ASSIGN(Fd listener, tcp_listen(address));
  if (::listen(listener.get(), SOMAXCONN) != 0 || ::fcntl(listener.get(), F_SETFL, O_NONBLOCK) != 0)
    return fail_errno("listen for clients", errno);
  return listener;
}

// Opens the listening sockets, or receives them from the running proxy. A successor receives the handover socket too,
// instead of replacing it, so that the predecessor stays reachable if the successor fails.
Result<Listeners> open_listeners(const ProxyOptions& options, const Fd& dir) {
  Listeners listeners;
  if (Result<Fd> predecessor = options.takes_over ? connect_in(dir, kHandoverSocket) : Fd();
      predecessor && *predecessor) {
    listeners.predecessor = std::move(*predecessor);
    HELIUM_ASSIGN(static_cast<ListeningSockets&>(listeners), receive_listeners(listeners.predecessor));
    if (local_port(listeners.clients) != options.address.port) {
      return fail(ErrorCode::kInvalid, "could not take over from the running proxy: it listens on a different port",
                  "Stop the running proxy, then start the new one.");
    }
  } else {
    HELIUM_ASSIGN(listeners.clients, listen_for_clients(options.address));
    HELIUM_ASSIGN(listeners.successors, listen_in(dir, kHandoverSocket));
  }
  if (listeners.https && local_port(listeners.https) != options.https_port) listeners.https.reset();
  if (!listeners.https && options.https_port != 0) {
    HELIUM_ASSIGN(listeners.https, listen_for_clients({options.address.host, options.https_port}));
  }
  return listeners;
}

Fd open_stop_signal_fd() {
  sigset_t set;
  sigemptyset(&set);
  for (const int number : {SIGTERM, SIGINT, SIGQUIT}) sigaddset(&set, number);
  return Fd(::signalfd(-1, &set, SFD_CLOEXEC));
}

void run_on_detached_thread(asio::io_context& io) {
  std::thread([&io] {
    const auto work = asio::make_work_guard(io);
    io.run();
  }).detach();
}

// Keeps Shared::is_ready current. It tolerates a restart of the relay, and a lease that is renewed a little late.
Task<> watch_readiness(Worker& worker) {
  constexpr std::chrono::seconds kTolerance{3};
  wire::RelayRequest request;
  request.kind = wire::RelayKind::kReady;
  int failures = 0;
  for (Clock::time_point ready_at = Clock::now();;) {
    const Clock::time_point deadline = Clock::now() + kTolerance;
    const wire::RelayResponse response = co_await call_relay(worker.io, worker.shared.directory, request, deadline);
    failures = response.is_ok() ? 0 : std::min(failures + 1, 2);
    if (response.is_ok()) ready_at = Clock::now();
    worker.shared.is_ready = failures < 2 || Clock::now() - ready_at < kTolerance;
    const std::chrono::milliseconds pause(response.is_ok() ? 1000 : 100);
    co_await sleep_for(pause);
  }
}

// The main thread, which accepts clients and handles signals and the handover.
class Proxy {
 public:
  Proxy(const ProxyOptions& options, Shared& shared, Listeners& listeners)
      : options_(options), shared_(shared), listeners_(listeners) {}

  Status serve_http() {
    http_.emplace(shared_.metrics.registry);
    http_->route_without_token("GET", "/v1/ready", [this](const http::Request&) {
      wait_for_workers();
      if (shared_.is_ready) return http::Response{200, "{}"};
      return http::error_response(
          {ErrorCode::kUnavailable, "it refuses clients, because its node is cut off or its relay does not respond"});
    });
    http_->set_status([this] {
      return fmt::format(R"({{"status":"running","pid":{},"connections":{}}})", ::getpid(),
                         shared_.metrics.connections.Value());
    });
    return http_->start(options_.http_address);
  }

  // Runs until the proxy stops, and then exits the process. Sessions have no state to save. They end with the process,
  // and PostgreSQL rolls back their transactions.
  [[noreturn]] void run(const Fd& dir) {
    run_on_detached_thread(hashing_);
    run_on_detached_thread(parsing_);
    while (workers_.size() < options_.threads)
      run_on_detached_thread(workers_.emplace_back(shared_, workers_, hashing_, parsing_).io);
    has_workers_ = true;
    if (options_.uses_relay) spawn(workers_.front().io, watch_readiness(workers_.front()));
    send_handover_message(listeners_.predecessor, kTakenMessage);
    notify_ready();
    log::info("proxy started",
              {{"listen", to_string(options_.address)}, {"domain", options_.domain}, {"pid", ::getpid()}});
    while (stop_reason_.empty()) {
      follow_readiness();
      handle_events();
      truncate_log_if_full();  // Unauthenticated clients can make the log grow, because each refusal is logged.
      if (struct stat status{}; ::fstat(dir.get(), &status) == 0 && status.st_nlink == 0)
        stop_reason_ = "its directory was deleted";
      if (!listeners_.clients && !has_predecessor_ && shared_.metrics.connections.Value() == 0)
        stop_reason_ = "all sessions have ended";
      if (Clock::now() > drain_deadline_) stop_reason_ = "the drain timeout expired";
      if (Clock::now() - swept_at_ < std::chrono::minutes(10)) continue;
      swept_at_ = Clock::now();
      shared_.metrics.remove_idle_endpoints(
          kIdleEndpointsWithMetrics, [this](const std::string& id) { return shared_.directory.route(id).has_value(); });
      release_free_heap_memory();
    }
    send_handover_message(listeners_.predecessor, kStopMessage);
    log::info("proxy stopping", {{"why", stop_reason_}, {"pid", ::getpid()}});
    std::_Exit(0);
  }

 private:
  // Blocks for as long as a worker hangs, so that helium_node restarts the process.
  void wait_for_workers() {
    if (!has_workers_) return;
    for (Worker& worker : workers_) {
      const auto has_run = std::make_shared<std::promise<void>>();
      asio::post(worker.io, [has_run] { has_run->set_value(); });
      has_run->get_future().wait();
    }
  }

  // Makes the kernel refuse connections while the proxy is not ready. All drivers and load balancers then try the next
  // host, whereas libpq gives up if an accepted connection is closed. The sockets keep their ports.
  void follow_readiness() {
    const bool is_ready = shared_.is_ready;
    if (successor_ || is_ready == is_listening_) return;
    for (const Fd* listener : {&listeners_.clients, &listeners_.https}) {
      if (!is_ready)
        ::shutdown(listener->get(), SHUT_RD);
      else if (*listener && ::listen(listener->get(), SOMAXCONN) != 0)
        return;
    }
    if (!is_ready) log::info("refusing clients, because the node is cut off or its relay does not respond");
    is_listening_ = is_ready;
  }

  void handle_events() {
    constexpr int kPollTimeoutMs = 500;
    pollfd fds[] = {{signals_.get(), POLLIN, 0},
                    {is_listening_ ? listeners_.clients.get() : -1, POLLIN, 0},
                    {successor_ ? successor_.get() : listeners_.successors.get(), POLLIN, 0},
                    {has_predecessor_ ? listeners_.predecessor.get() : -1, POLLIN, 0},
                    {is_listening_ ? listeners_.https.get() : -1, POLLIN, 0},
                    {listeners_.cancel_keys.get(), POLLIN, 0}};
    if (::poll(fds, std::size(fds), is_listening_ ? kPollTimeoutMs : kPollTimeoutMs / 10) <= 0) return;
    if (fds[0].revents != 0) stop_reason_ = "received a stop signal";
    // The successor's message comes first, so that a client that connects after a restart reaches the new proxy.
    if (fds[2].revents != 0) successor_ ? handle_successor_message() : accept_successor();
    if (fds[1].revents != 0 && listeners_.clients) accept_client(listeners_.clients);
    if (fds[4].revents != 0 && listeners_.https) accept_client(listeners_.https);
    if (fds[3].revents != 0) has_predecessor_ = false;
    if (fds[5].revents != 0) accept_cancel_key();
  }

  void accept_cancel_key() {
    Fd socket = accept_nonblocking(listeners_.cancel_keys);
    if (!socket) return backoff_.failed("cancel requests", fail_errno("accept", errno).error());
    spawn(workers_.front().io, cancel_for_other_proxy(workers_.front(), std::move(socket)));
  }

  void accept_client(const Fd& listener) try {
    if (Fd socket = accept_nonblocking(listener)) {
      start_connection(workers_[accepted_++ % workers_.size()], std::move(socket));
      backoff_.succeeded("proxy");
    } else if (errno != EAGAIN && errno != ECONNABORTED) {
      backoff_.failed("proxy", fail_errno("accept", errno).error());
    }
  } catch (const std::exception& error) {
    backoff_.failed("proxy", {ErrorCode::kIo, error.what()});
  }

  void accept_successor() {
    successor_ = accept_nonblocking(listeners_.successors);
    if (!successor_) return backoff_.failed("handover", fail_errno("accept", errno).error());
    http_.reset();
    if (!send_listeners(successor_, listeners_)) shutdown_socket(successor_);
  }

  void handle_successor_message() {
    const std::optional<std::string> message = receive_handover_message(successor_);
    if (!message) {
      successor_.reset();
      if (!listeners_.clients) return;
      log::info("the new proxy did not start, so this proxy keeps serving");
      if (Status started = serve_http(); !started)
        log::error("could not restart the HTTP server for status and metrics", {{"error", started.error()}});
    } else if (message == kTakenMessage) {
      listeners_.clients.reset();
      listeners_.successors.reset();
      listeners_.https.reset();
      shared_.is_draining = true;
      drain_deadline_ = Clock::now() + std::chrono::seconds(options_.drain_seconds);
      log::info("a new proxy has taken over; draining sessions", {{"pid", ::getpid()}});
    } else if (message == kStopMessage) {
      stop_reason_ = "the new proxy is stopping";
    } else if (!shared_.cancel_keys.cancel(shared_.directory, *message)) {
      send_handover_message(listeners_.predecessor, *message);
    }
  }

  const ProxyOptions& options_;
  Shared& shared_;
  Listeners& listeners_;
  const Fd signals_ = open_stop_signal_fd();
  std::optional<http::Server> http_;
  asio::io_context hashing_{1}, parsing_{1};
  std::deque<Worker> workers_;
  std::atomic<bool> has_workers_ = false;
  bool is_listening_ = false;  // The predecessor may have been refusing connections.
  uint64_t accepted_ = 0;
  AcceptBackoff backoff_;
  // True while the proxy that this one replaced is still running. Cancel requests for that proxy's sessions reach it
  // only through this proxy, so this proxy does not exit after draining until the predecessor has exited.
  bool has_predecessor_ = static_cast<bool>(listeners_.predecessor);
  Fd successor_;
  Clock::time_point drain_deadline_ = kNever, swept_at_ = Clock::now();
  std::string stop_reason_;
};

}  // namespace

Status run_proxy(const ProxyOptions& options) {
  take_ready_pipe();
  std::optional<CertificateReloader> reloader;
  if (!options.certificate.empty()) {
    HELIUM_ASSIGN(CertificateFiles files, CertificateFiles::open(options.certificate, options.key));
    reloader.emplace(std::move(files));
  }
  const std::filesystem::path proxy_dir = options.cluster / "proxy";
  HELIUM_TRY(make_dirs(proxy_dir));
  HELIUM_ASSIGN(const Fd dir, open_file(proxy_dir, O_RDONLY | O_DIRECTORY));
  if (::fchmod(dir.get(), 0700) != 0) return fail_errno("restrict the permissions of " + proxy_dir.string(), errno);
  std::vector<std::string> other_hosts{options.public_host};
  if (options.address.host != "0.0.0.0" && options.address.host != "127.0.0.1")
    other_hosts.push_back(options.address.host);
  HELIUM_ASSIGN(Tls tls, reloader ? reloader->load() : tls_from_own_ca(proxy_dir, options.domain, other_hosts));
  HELIUM_ASSIGN(Bytes secret, load_or_create_secret(proxy_dir / "secret"));
  HELIUM_ASSIGN(Directory directory, Directory::open(options.cluster, options.uses_relay));
  HELIUM_ASSIGN(Listeners listeners, open_listeners(options, dir));

  Shared shared{options.limits,
                options.domain,
                CurrentTls(std::move(tls)),
                std::move(secret),
                std::move(directory),
                [&listeners](const std::string& key) {
                  // Forward an unknown cancel key to the previous proxy. An unauthenticated client chose the key, so
                  // drop any key that could be mistaken for the "stop" or "taken" message.
                  if (key[0] != kStopMessage[0]) send_handover_message(listeners.predecessor, key);
                }};
  Proxy proxy(options, shared, listeners);
  HELIUM_TRY(proxy.serve_http());
  if (options.uses_relay) {
    HELIUM_ASSIGN(listeners.cancel_keys, shared.directory.listen_for_cancel_keys());
  }
  HELIUM_TRY(become_proxy_user());
  log::limit_waits_for_disk();
  PeriodicTask reloading;
  if (reloader) {
    reloading = PeriodicTask(std::chrono::seconds(1), PeriodicTask::FirstRun::kAfterInterval,
                             [&] { reloader->poll(shared.tls); });
  }
  proxy.run(dir);
}

}  // namespace helium::proxy
