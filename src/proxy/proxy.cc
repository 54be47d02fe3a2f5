#include "proxy/proxy.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/stat.h>

#include <boost/asio/executor_work_guard.hpp>
#include <csignal>
#include <deque>
#include <thread>

#include "common/auth/random.h"
#include "common/base/log.h"
#include "common/base/log_file.h"
#include "common/base/readiness.h"
#include "common/http/server.h"
#include "common/io/accept_backoff.h"
#include "common/io/durable_file.h"
#include "common/io/privileges.h"
#include "common/io/unix_socket.h"
#include "proxy/handover.h"
#include "proxy/session/session.h"

namespace helium::proxy {
namespace {

// The sockets that are opened before root privileges are dropped.
struct Doors {
  Fd clients;
  Fd successors;
  Fd predecessor;  // invalid if there is no predecessor
};

Result<Bytes> secret_in(const std::filesystem::path& path) {
  if (::access(path.c_str(), F_OK) != 0) HELIUM_TRY(write_durable(path, auth::random_bytes(32)));
  return read_file(path);
}

// Opens the listening sockets, or receives them from the running proxy. A successor receives the handover socket too,
// instead of replacing it, so that the predecessor stays reachable if the successor fails.
Result<Doors> open_doors(const ProxyOptions& options, const Fd& folder) {
  Doors doors;
  if (Result<Fd> predecessor = options.takes_over ? connect_in(folder, kHandoverSocket) : Fd(); predecessor && *predecessor) {
    doors.predecessor = std::move(*predecessor);
    HELIUM_ASSIGN(doors.clients, receive_listener(doors.predecessor));
    HELIUM_ASSIGN(doors.successors, receive_listener(doors.predecessor));
    if (local_port(doors.clients) == options.address.port) return doors;
    return fail(ErrorCode::kInvalid, "could not take over from the running proxy: it listens on a different port",
                "Stop the running proxy, then start the new one.");
  }
  HELIUM_ASSIGN(doors.clients, tcp_listen(options.address));
  if (::listen(doors.clients.get(), SOMAXCONN) != 0 || ::fcntl(doors.clients.get(), F_SETFL, O_NONBLOCK) != 0) {
    return fail_errno("listen for clients", errno);
  }
  HELIUM_ASSIGN(doors.successors, listen_in(folder, kHandoverSocket));
  return doors;
}

Fd stop_signals() {
  sigset_t set;
  sigemptyset(&set);
  for (const int number : {SIGTERM, SIGINT, SIGQUIT}) sigaddset(&set, number);
  return Fd(::signalfd(-1, &set, SFD_CLOEXEC));
}

// Truncates the log when it is too large. The log cannot be rotated after root privileges are dropped, and
// unauthenticated clients can make it grow, because each refusal is logged.
void keep_log_bounded() {
  struct stat status {};
  if (std::getenv(kLogFileVariable) == nullptr || ::fstat(STDERR_FILENO, &status) != 0) return;
  if (static_cast<uint64_t>(status.st_size) < kLogFiles * kLogFileBytes || ::ftruncate(STDERR_FILENO, 0) != 0) return;
  log::info("truncated the log because it reached its size limit");
}

void run_for_ever(asio::io_context& io) {
  std::thread([&io] {
    const auto work = asio::make_work_guard(io);
    io.run();
  }).detach();
}

// The main thread, which accepts clients and handles signals and the handover.
class Proxy {
 public:
  Proxy(const ProxyOptions& options, Shared& shared, Doors& doors) : options_(options), shared_(shared), doors_(doors) {}

  Status serve_http() {
    http_.emplace(shared_.metrics.registry);
    http_->set_status([this] {
      return fmt::format(R"({{"status":"running","pid":{},"connections":{}}})", ::getpid(), shared_.metrics.connections.Value());
    });
    return http_->start(options_.http_address);
  }

  // Runs until the proxy stops, and then exits the process. Sessions have no state to save. They end with the process,
  // and PostgreSQL rolls back their transactions.
  [[noreturn]] void run(const Fd& folder) {
    run_for_ever(hashing_);
    while (workers_.size() < options_.threads) run_for_ever(workers_.emplace_back(shared_, hashing_).io);
    send_note(doors_.predecessor, kTakenNote);
    announce_ready();
    log::info("proxy started", {{"listen", to_string(options_.address)}, {"domain", options_.domain}, {"pid", ::getpid()}});
    while (why_stop_.empty()) {
      handle_events();
      keep_log_bounded();
      if (struct stat status {}; ::fstat(folder.get(), &status) == 0 && status.st_nlink == 0) why_stop_ = "its directory was deleted";
      if (!doors_.clients && !has_predecessor_ && shared_.metrics.connections.Value() == 0) why_stop_ = "all sessions have ended";
      if (Clock::now() > drain_deadline_) why_stop_ = "the drain timeout expired";
      if (Clock::now() - swept_at_ < std::chrono::minutes(10)) continue;
      swept_at_ = Clock::now();
      shared_.metrics.forget_deleted(shared_.directory);
    }
    send_note(doors_.predecessor, kStopNote);
    log::info("proxy stopping", {{"why", why_stop_}, {"pid", ::getpid()}});
    std::_Exit(0);
  }

 private:
  void handle_events() {
    constexpr int kLookAroundMs = 500;
    pollfd fds[] = {{signals_.get(), POLLIN, 0},
                    {doors_.clients.get(), POLLIN, 0},
                    {successor_ ? successor_.get() : doors_.successors.get(), POLLIN, 0},
                    {has_predecessor_ ? doors_.predecessor.get() : -1, POLLIN, 0}};
    if (::poll(fds, std::size(fds), kLookAroundMs) <= 0) return;
    if (fds[0].revents != 0) why_stop_ = "received a stop signal";
    if (fds[1].revents != 0) accept_client();
    if (fds[2].revents != 0) successor_ ? hear_successor() : greet_successor();
    if (fds[3].revents != 0) has_predecessor_ = false;
  }

  void accept_client() try {
    if (Fd socket = accept_now(doors_.clients)) {
      start_session(workers_[accepted_++ % workers_.size()], std::move(socket));
      backoff_.succeeded("proxy");
    } else if (errno != EAGAIN && errno != ECONNABORTED) {
      backoff_.failed("proxy", fail_errno("accept", errno).error());
    }
  } catch (const std::exception& error) {
    backoff_.failed("proxy", {ErrorCode::kIo, error.what()});
  }

  void greet_successor() {
    successor_ = accept_now(doors_.successors);
    if (!successor_) return backoff_.failed("handover", fail_errno("accept", errno).error());
    http_.reset();
    if (!send_listener(successor_, doors_.clients) || !send_listener(successor_, doors_.successors)) shutdown_socket(successor_);
  }

  void hear_successor() {
    const std::optional<std::string> note = receive_note(successor_);
    if (!note) {
      successor_.reset();
      if (!doors_.clients) return;
      log::info("the new proxy did not start, so this proxy keeps serving");
      if (Status served = serve_http(); !served) log::error("could not restart the HTTP server for status and metrics", {{"error", served.error()}});
    } else if (note == kTakenNote) {
      doors_.clients.reset();
      doors_.successors.reset();
      drain_deadline_ = Clock::now() + std::chrono::seconds(options_.drain_seconds);
      log::info("a new proxy has taken over; draining sessions", {{"pid", ::getpid()}});
    } else if (note == kStopNote) {
      why_stop_ = "the new proxy is stopping";
    } else if (!shared_.cancel_keys.cancel(shared_.directory, *note)) {
      send_note(doors_.predecessor, *note);
    }
  }

  const ProxyOptions& options_;
  Shared& shared_;
  Doors& doors_;
  const Fd signals_ = stop_signals();
  std::optional<http::Server> http_;
  asio::io_context hashing_{1};
  std::deque<Worker> workers_;
  uint64_t accepted_ = 0;
  AcceptBackoff backoff_;
  // Cancel keys reach the predecessor only through this proxy, so this proxy keeps running as long as the predecessor
  // does.
  bool has_predecessor_ = static_cast<bool>(doors_.predecessor);
  Fd successor_;
  Clock::time_point drain_deadline_ = kNever, swept_at_ = Clock::now();
  std::string why_stop_;
};

}  // namespace

Status run_proxy(const ProxyOptions& options) {
  take_ready_pipe();
  const std::filesystem::path own = options.cluster / "proxy";
  HELIUM_TRY(make_folders(own));
  HELIUM_ASSIGN(const Fd folder, open_file(own, O_RDONLY | O_DIRECTORY));
  if (::fchmod(folder.get(), 0700) != 0) return fail_errno("restrict the permissions of " + own.string(), errno);
  HELIUM_ASSIGN(
      Tls tls, options.certificate.empty() ? tls_of_own_ca(own, options.domain) : tls_of_files(options.certificate, options.key));
  HELIUM_ASSIGN(Bytes secret, secret_in(own / "secret"));
  HELIUM_ASSIGN(Directory directory, Directory::open(options.cluster));
  HELIUM_ASSIGN(const std::optional<RunAs> user, choose_user());
  HELIUM_ASSIGN(Doors doors, open_doors(options, folder));

  Shared shared{options.limits, std::move(tls), std::move(secret), std::move(directory),
                [&doors](const std::string& key) {
                  // An unauthenticated client chose the key, so it must not pass as a "stop" or "taken" message.
                  if (key[0] != kStopNote[0]) send_note(doors.predecessor, key);
                }};
  Proxy proxy(options, shared, doors);
  HELIUM_TRY(proxy.serve_http());
  if (user) HELIUM_TRY(step_down(*user));
  // This prevents ptrace and core dumps. The process holds clients' keys, and PostgreSQL runs as the same user.
  ::prctl(PR_SET_DUMPABLE, 0);
  proxy.run(folder);
}

}  // namespace helium::proxy
