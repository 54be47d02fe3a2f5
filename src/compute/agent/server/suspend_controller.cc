#include "compute/agent/server/suspend_controller.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <algorithm>

#include "compute/agent/server/token_functions.h"
#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "compute/agent/server/catalog.h"
#include "common/io/accept_backoff.h"
#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"
#include "compute/agent/sandbox/gateway_client.h"

namespace helium::agent {
namespace {

constexpr std::chrono::milliseconds kMaxPollInterval{1000};
constexpr std::chrono::milliseconds kVoteTimeout{2000};
// The agent closes its own PostgreSQL session after this time. An open session blocks CREATE DATABASE or DROP DATABASE
// from copying or dropping the session's database, and those statements wait only five seconds.
constexpr std::chrono::milliseconds kSessionMaxAge{2000};
// A paused endpoint stops if its node has not frozen it after this many poll intervals. They are counted, because the
// clock also advances while the endpoint is frozen.
constexpr int kPausedPollsMax = 30;

}  // namespace

SuspendController::~SuspendController() {
  thread_.request_stop();
  wake();
}

Status SuspendController::start() {
  removed_copy_ = ::unlink(wire::kRolesCopy) == 0;
  ::unlink(wire::kCatalogCopy);
  // A full disk must not prevent the start. Requests with a token then fail until the next one.
  if (const Status created = ensure_claims_key(); !created)
    log::info("could not create the key for claims", {{"error", created.error()}});
  if (!is_sandboxed() && ::mkdir(wire::kSocketDir, 0700) != 0 &&
      (errno != EEXIST || ::chmod(wire::kSocketDir, 0700) != 0)) {
    return fail_errno("create the socket directory", errno);
  }
  HELIUM_ASSIGN(dir_, open_file(wire::kSocketDir, O_PATH | O_DIRECTORY));
  HELIUM_ASSIGN(listener_, listen_in(dir_, wire::kAgentSocket));
  if (is_sandboxed() && ::fchmodat(dir_.get(), wire::kAgentSocket, 0666, 0) != 0)  // The proxy is another user.
    return fail_errno("let the proxy use the socket", errno);
  wakeup_fd_ = Fd(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
  thread_ = std::jthread([this](const std::stop_token& stop) { run(stop); });
  return {};
}

void SuspendController::wake() { ::eventfd_write(wakeup_fd_.get(), 1); }

void SuspendController::set_suspend_timeout(double seconds) {
  timeout_seconds_ = seconds;
  wake();
}

IdleTracker SuspendController::activity() const {
  const MutexLock lock(mutex_);
  return idle_;
}

void SuspendController::try_suspend_now() {
  if (compute_.state().status != ComputeStatus::kRunning || pause_.is_paused()) return;
  MutexLock lock(mutex_);
  suspend_requested_ = true;
  wake();
  suspend_attempted_.wait_for(lock, 2 * kVoteTimeout, [this] { return !suspend_requested_; });
}

Status SuspendController::resume(const std::string& spec_digest) {
  paused_polls_ = 0;
  HELIUM_TRY(pause_.resume(spec_digest));
  wake();
  return {};
}

// ---- The controller's own thread

void SuspendController::run(const std::stop_token& stop) {
  for (bool is_suspending = false; !is_suspending && !stop.stop_requested();) {
    const ComputeStatus status = compute_.state().status;
    if (status == ComputeStatus::kStarting) {
      session_.close_if_older({});
      serve(std::ranges::all_of(links_, [](const auto& link) { return link.second.is_open; })
                ? kMaxPollInterval
                : start_poll_interval(Clock::now() - polled_at_));
      continue;
    }
    if (status != ComputeStatus::kRunning) break;
    adopt_session_of_start();
    open_links();
    // The client that has woken the endpoint needs this thread and the session, so it waits for neither.
    if (std::exchange(removed_copy_, false)) dir_sync_ = std::jthread([] { (void)sync_dir("."); });
    if (Clock::now() - resumed_at_ >= kSessionMaxAge) session_.close_if_older(kSessionMaxAge);
    if (suspend_requested_) {
      // Retry, because a client that has just disconnected may still show up as activity.
      for (int tries = 0; tries < 3 && !is_suspending; ++tries) {
        std::this_thread::sleep_for(std::chrono::milliseconds(20) * tries);
        open_links();
        poll_activity();
        is_suspending = try_suspend() != Suspension::kNone;
      }
      const MutexLock lock(mutex_);
      suspend_requested_ = false;
      suspend_attempted_.notify_all();
    } else if (const Clock::duration delay = time_until_next_poll(); delay > Clock::duration::zero()) {
      serve(std::min<Clock::duration>(delay, kMaxPollInterval));
    } else if (const std::chrono::duration<double> timeout(timeout_seconds_.load());
               !poll_activity() && timeout.count() > 0) {
      const Suspension suspension = activity().idle() >= timeout ? try_suspend() : Suspension::kNone;
      is_suspending = suspension == Suspension::kPaused ? !wait_while_paused(stop) : suspension != Suspension::kNone;
    }
  }
  pause_.abandon();
  ::unlinkat(dir_.get(), wire::kAgentSocket, 0);
  listener_.reset();
  links_.clear();
}

// Returns true when the endpoint has been resumed. Otherwise it requests a stop.
bool SuspendController::wait_while_paused(const std::stop_token& stop) {
  const pid_t postgres = compute_.state().postgres_pid;
  links_.clear();
  {
    const MutexLock lock(mutex_);
    suspend_requested_ = false;
    suspend_attempted_.notify_all();
  }
  for (paused_polls_ = 0; pause_.is_paused(); serve(kMaxPollInterval)) {
    links_.clear();  // A proxy may have connected just before the pause.
    const Compute::State state = compute_.state();
    if (stop.stop_requested() || state.status != ComputeStatus::kRunning || state.postgres_pid != postgres ||
        ++paused_polls_ > kPausedPollsMax) {
      compute_.request_stop(StopMode::kFast);
      return false;
    }
  }
  log::info("resumed the endpoint");
  removed_copy_ = true;
  polled_at_ = resumed_at_ = Clock::now();
  const MutexLock lock(mutex_);
  idle_.observe(polled_at_, {});
  return true;
}

// Waits up to the timeout for events, then handles incoming messages and connections.
void SuspendController::serve(Clock::duration timeout) {
  std::vector<pollfd> fds{{wakeup_fd_.get(), POLLIN, 0}, {listener_.get(), POLLIN, 0}};
  for (const auto& [fd, link] : links_) fds.push_back({fd, POLLIN, 0});
  if (::poll(fds.data(), fds.size(), static_cast<int>(std::chrono::ceil<std::chrono::milliseconds>(timeout).count())) <=
      0)
    return;
  if (eventfd_t wakeups = 0; fds[0].revents != 0) ::eventfd_read(wakeup_fd_.get(), &wakeups);
  for (const pollfd& each : std::span(fds).subspan(2)) {
    if (each.revents == 0 || receive_messages(links_.at(each.fd))) continue;
    links_.erase(each.fd);
    quiesce_.on_disconnected(each.fd);
  }
  if (fds[1].revents == 0) return;
  Fd socket = accept_nonblocking(listener_);
  if (!socket) return std::this_thread::sleep_for(AcceptBackoff::kRetryDelay);
  const int fd = socket.get();
  links_[fd].socket = std::move(socket);
}

bool SuspendController::receive_messages(Link& link) {
  char bytes[wire::kLinkLineBytes];
  const ssize_t size = ::recv(link.socket.get(), bytes, sizeof(bytes), 0);
  if (size <= 0) return size < 0 && errno == EAGAIN;
  link.received.append(bytes, static_cast<size_t>(size));
  while (true) {
    const auto message = wire::take_link_message(link.received);
    if (!message || !*message) return message.has_value();
    if (const auto* vote = std::get_if<wire::LinkVote>(&**message)) quiesce_.on_vote(link.socket.get(), *vote);
    if (const auto* request = std::get_if<wire::LinkRoleRequest>(&**message))
      send_message(link, read_role(request->name));
  }
}

// Sends a message without blocking. A proxy has few outstanding requests, so the socket buffer is full only if the
// proxy has not read for minutes. In that case the link is closed.
void SuspendController::send_message(Link& link, const wire::LinkMessage& message) {
  const std::string line = wire::encode_link_message(message);
  if (send_nonblocking(link.socket, {as_bytes(line)}).value_or(0) != line.size()) shutdown_socket(link.socket);
}

void SuspendController::open_links() {
  const EndpointSpec& spec = compute_.spec();
  for (auto& [fd, link] : links_) {
    if (!std::exchange(link.is_open, true))
      send_message(link, wire::LinkOpen{spec.pg_address.port, to_string(spec.timeline.timeline)});
  }
}

void SuspendController::adopt_session_of_start() {
  const std::shared_ptr<ComputeRun> current = compute_.current_run();
  if (!current || current->primary() == nullptr) return;
  if (std::optional<PgConnection> connection = current->primary()->take_connection())
    session_.adopt(std::move(*connection));
}

wire::LinkMessage SuspendController::read_role(const std::string& name) {
  role_read_at_ = Clock::now();
  const auto roles =
      session_.run([&](PgConnection& connection) { return read_roles(compute_.spec(), connection, name); });
  if (roles) return roles->empty() ? wire::LinkRole{name} : roles->front();
  log::info("could not read a role for the proxy", {{"error", roles.error()}});
  return wire::LinkFailed{};
}

bool SuspendController::poll_activity() {
  Result<Activity> observed = session_.read_activity();
  if (!observed) observed = Activity{{"could not read the activity: " + observed.error().message}};
  polled_at_ = Clock::now();
  const MutexLock lock(mutex_);
  return idle_.observe(polled_at_, std::move(*observed));
}

SuspendController::Clock::duration SuspendController::time_until_next_poll() const {
  const double timeout = timeout_seconds_;
  if (timeout == 0) return Clock::duration::max();
  const std::chrono::duration<double> interval(activity().poll_interval_seconds(timeout, role_read_at_ > polled_at_));
  return polled_at_ + std::chrono::duration_cast<Clock::duration>(interval) - Clock::now();
}

bool SuspendController::quiesce_proxies() {
  std::set<int> polled_links;
  for (auto& [fd, link] : links_) {
    if (std::exchange(link.is_open, false)) polled_links.insert(fd);
  }
  const wire::LinkQuiesce request = quiesce_.begin(polled_links);
  for (const int fd : polled_links) send_message(links_.at(fd), request);
  const Clock::time_point deadline = Clock::now() + kVoteTimeout;
  for (auto now = Clock::now(); quiesce_.state() == wire::Quiesce::State::kVoting && now < deadline;
       now = Clock::now()) {
    serve(deadline - now);
  }
  return quiesce_.state() == wire::Quiesce::State::kAgreed;
}

// Tries to suspend the endpoint. It reads the roles to save for the proxy first, and checks for activity afterwards. If
// there was no activity, the roles that it read are still current, even if some clients connect directly and not
// through a proxy.
SuspendController::Suspension SuspendController::try_suspend() {
  if (!quiesce_proxies()) {
    quiesce_.end();
    const MutexLock lock(mutex_);
    idle_.observe(Clock::now(), {{"client of the proxy"}});
    return Suspension::kNone;
  }
  const auto roles = session_.run([&](PgConnection& connection) { return read_roles(compute_.spec(), connection); });
  const bool is_primary = compute_.spec().mode == EndpointMode::kPrimary;
  const std::string catalog = is_primary ? session_.run(catalog_json).value_or("") : "";
  const bool is_idle = !poll_activity();
  serve(Clock::duration::zero());  // A client may have connected to a proxy in the meantime.
  const bool is_agreed = quiesce_.state() == wire::Quiesce::State::kAgreed;
  quiesce_.end();
  if (!is_idle || !is_agreed) return Suspension::kNone;

  log::info("suspending the endpoint", {{"idle_seconds", std::chrono::duration<double>(activity().idle()).count()}});
  const auto succeeds = [](const Status& step) {
    if (!step) log::info("could not pause the endpoint, so it stops", {{"error", step.error()}});
    return step.has_value();
  };
  const bool pauses = !suspend_requested_ && pause_.is_possible() && succeeds(pause_.prepare(session_));
  if (!pauses) {
    session_.close_if_older({});
    compute_.request_stop(StopMode::kFast);
  }
  if (roles) save_roles(*roles);
  // Save the roles and databases, so that the API can list them while the endpoint is suspended. If this fails, the
  // control plane uses the list that it last read.
  const std::string catalog_copy = to_string(compute_.spec().timeline.timeline) + "\n" + catalog;
  if (!catalog.empty()) (void)write_durable(wire::kCatalogCopy, as_bytes(catalog_copy));
  if (pauses && succeeds(pause_.begin())) return Suspension::kPaused;
  compute_.request_stop(StopMode::kFast);
  return Suspension::kStopping;
}

void SuspendController::save_roles(const std::vector<wire::LinkRole>& roles) {
  const std::string copy = wire::encode_roles_copy(to_string(compute_.spec().timeline.timeline), roles);
  if (Status saved = write_durable(wire::kRolesCopy, as_bytes(copy)); !saved) {
    log::warn("could not save the roles: the next client will wake the endpoint before it is authenticated",
              {{"error", saved.error()}});
  }
}

}  // namespace helium::agent
