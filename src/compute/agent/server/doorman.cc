#include "compute/agent/server/doorman.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "compute/agent/server/catalog.h"
#include "common/io/accept_backoff.h"
#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"

namespace helium::compute {
namespace {

constexpr std::chrono::milliseconds kDoormanRest{1000};
constexpr std::chrono::milliseconds kOpeningPoll{2};  // Used while a proxy is waiting for PostgreSQL to start.
constexpr std::chrono::milliseconds kVotePatience{2000};
// Maximum age of the agent's session. A statement that copies or drops its database waits only five seconds for it to
// close.
constexpr std::chrono::milliseconds kOwnSessionLife{2000};

}  // namespace

Doorman::~Doorman() {
  thread_.request_stop();
  ring();
}

Status Doorman::start() {
  removed_copy_ = ::unlink(wire::kRolesCopy) == 0;
  ::unlink(wire::kCatalogCopy);
  if (::mkdir(wire::kSocketFolder, 0700) != 0 && (errno != EEXIST || ::chmod(wire::kSocketFolder, 0700) != 0)) {
    return fail_errno("create the socket directory", errno);
  }
  HELIUM_ASSIGN(folder_, open_file(wire::kSocketFolder, O_PATH | O_DIRECTORY));
  HELIUM_ASSIGN(listener_, listen_in(folder_, wire::kAgentSocket));
  bell_ = Fd(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
  thread_ = std::jthread([this](const std::stop_token& stop) { run(stop); });
  return {};
}

void Doorman::ring() { ::eventfd_write(bell_.get(), 1); }

void Doorman::set_suspend_timeout(double seconds) {
  timeout_seconds_ = seconds;
  ring();
}

IdleClock Doorman::activity() const {
  const MutexLock lock(mutex_);
  return idle_;
}

void Doorman::try_to_sleep() {
  if (compute_.state().status != ComputeStatus::kRunning) return;
  MutexLock lock(mutex_);
  sleep_asked_ = true;
  ring();
  tried_.wait_for(lock, 2 * kVotePatience, [this] { return !sleep_asked_; });
}

// ---- The controller's own thread

void Doorman::run(const std::stop_token& stop) {
  for (bool sleeps = false; !sleeps && !stop.stop_requested();) {
    const ComputeStatus status = compute_.state().status;
    if (status == ComputeStatus::kStarting) {
      session_.close_if_older({});
      serve(std::ranges::all_of(links_, [](const auto& link) { return link.second.is_open; }) ? kDoormanRest : kOpeningPoll);
      continue;
    }
    if (status != ComputeStatus::kRunning) break;
    open_links();
    if (std::exchange(removed_copy_, false)) (void)sync_folder(".");
    session_.close_if_older(kOwnSessionLife);
    if (sleep_asked_) {
      // Retry, because a client that has just disconnected may still show up as activity.
      for (int tries = 0; tries < 3 && !sleeps; ++tries) {
        std::this_thread::sleep_for(std::chrono::milliseconds(20) * tries);
        open_links();
        look();
        sleeps = fall_asleep();
      }
      const MutexLock lock(mutex_);
      sleep_asked_ = false;
      tried_.notify_all();
    } else if (const Clock::duration rest = until_next_look(); rest > Clock::duration::zero()) {
      serve(std::min<Clock::duration>(rest, kDoormanRest));
    } else if (const std::chrono::duration<double> timeout(timeout_seconds_.load()); !look() && timeout.count() > 0) {
      sleeps = activity().idle() >= timeout && fall_asleep();
    }
  }
  ::unlinkat(folder_.get(), wire::kAgentSocket, 0);
  listener_.reset();
  links_.clear();
}

// Waits up to the timeout for events, then handles incoming messages and connections.
void Doorman::serve(Clock::duration patience) {
  std::vector<pollfd> fds{{bell_.get(), POLLIN, 0}, {listener_.get(), POLLIN, 0}};
  for (const auto& [number, link] : links_) fds.push_back({number, POLLIN, 0});
  if (::poll(fds.data(), fds.size(), static_cast<int>(std::chrono::ceil<std::chrono::milliseconds>(patience).count())) <= 0) return;
  if (eventfd_t rings = 0; fds[0].revents != 0) ::eventfd_read(bell_.get(), &rings);
  for (const pollfd& each : std::span(fds).subspan(2)) {
    if (each.revents == 0 || hear(links_.at(each.fd))) continue;
    links_.erase(each.fd);
    quiesce_.on_gone(each.fd);
  }
  if (fds[1].revents == 0) return;
  Fd socket = accept_now(listener_);
  if (!socket) return std::this_thread::sleep_for(AcceptBackoff::kPause);
  const int number = socket.get();
  links_[number].socket = std::move(socket);
}

bool Doorman::hear(Link& link) {
  char bytes[wire::kLinkLineBytes];
  const ssize_t size = ::recv(link.socket.get(), bytes, sizeof(bytes), 0);
  if (size <= 0) return size < 0 && errno == EAGAIN;
  link.received.append(bytes, static_cast<size_t>(size));
  while (true) {
    const auto message = wire::take_link_message(link.received);
    if (!message || !*message) return message.has_value();
    if (const auto* vote = std::get_if<wire::LinkVote>(&**message)) quiesce_.on_vote(link.socket.get(), *vote);
    if (const auto* ask = std::get_if<wire::LinkAsk>(&**message)) tell(link, role(ask->name));
  }
}

// Sends a message without blocking. A proxy has few outstanding requests, so the socket buffer is full only if the
// proxy has not read for minutes. In that case the link is closed.
void Doorman::tell(Link& link, const wire::LinkMessage& message) {
  const std::string line = wire::encode_link_message(message);
  if (send_now(link.socket, {as_bytes(line)}).value_or(0) != line.size()) shutdown_socket(link.socket);
}

void Doorman::open_links() {
  const EndpointSpec& spec = compute_.spec();
  for (auto& [number, link] : links_) {
    if (!std::exchange(link.is_open, true)) tell(link, wire::LinkOpen{spec.pg_address.port, to_string(spec.timeline.timeline)});
  }
}

wire::LinkMessage Doorman::role(const std::string& name) {
  const auto roles = session_.run([&](PgConnection& connection) { return read_roles(connection, name); });
  if (roles) return roles->empty() ? wire::LinkRole{name} : roles->front();
  log::info("could not read a role for the proxy", {{"error", roles.error()}});
  return wire::LinkFailed{};
}

bool Doorman::look() {
  Result<Activity> seen = session_.look();
  if (!seen) seen = Activity{{"could not read the activity: " + seen.error().message}};
  looked_at_ = Clock::now();
  const MutexLock lock(mutex_);
  return idle_.observe(looked_at_, std::move(*seen));
}

Doorman::Clock::duration Doorman::until_next_look() const {
  const double timeout = timeout_seconds_;
  if (timeout == 0) return Clock::duration::max();
  const std::chrono::duration<double> interval(std::clamp(timeout / 4, 0.01, 10.0));
  return looked_at_ + std::chrono::duration_cast<Clock::duration>(interval) - Clock::now();
}

bool Doorman::proxies_agree() {
  std::set<int> asked;
  for (auto& [number, link] : links_) {
    if (std::exchange(link.is_open, false)) asked.insert(number);
  }
  const wire::LinkQuiesce question = quiesce_.begin(asked);
  for (const int number : asked) tell(links_.at(number), question);
  const Clock::time_point deadline = Clock::now() + kVotePatience;
  for (auto now = Clock::now(); quiesce_.state() == wire::Quiesce::State::kAsking && now < deadline; now = Clock::now()) {
    serve(deadline - now);
  }
  return quiesce_.state() == wire::Quiesce::State::kAgreed;
}

// Tries to suspend the endpoint, and returns true if the stop was requested. Activity is checked after the roles are
// read. If there was none, no client that bypasses the proxies can have changed the roles.
bool Doorman::fall_asleep() {
  bool sleeps = proxies_agree();
  if (sleeps) {
    const auto roles = session_.run([](PgConnection& connection) { return read_roles(connection); });
    const bool is_primary = compute_.spec().mode == EndpointMode::kPrimary;
    const std::string catalog = is_primary ? session_.run(catalog_json).value_or("") : "";
    sleeps = !look();
    serve(Clock::duration::zero());  // A client may have connected to a proxy in the meantime.
    sleeps = sleeps && quiesce_.state() == wire::Quiesce::State::kAgreed;
    if (sleeps) {
      log::info("suspending the endpoint", {{"idle_seconds", std::chrono::duration<double>(activity().idle()).count()}});
      session_.close_if_older({});
      compute_.request_stop(StopMode::kFast);
      if (roles) keep_roles(*roles);
      // Without this file the control plane uses what it saw last.
      const std::string catalog_copy = to_string(compute_.spec().timeline.timeline) + "\n" + catalog;
      if (!catalog.empty()) (void)write_durable(wire::kCatalogCopy, as_bytes(catalog_copy));
    }
  } else {
    const MutexLock lock(mutex_);
    idle_.observe(Clock::now(), {{"client of the proxy"}});
  }
  quiesce_.end();
  return sleeps;
}

void Doorman::keep_roles(const std::vector<wire::LinkRole>& roles) {
  const std::string copy = wire::encode_roles_copy(to_string(compute_.spec().timeline.timeline), roles);
  if (Status kept = write_durable(wire::kRolesCopy, as_bytes(copy)); !kept) {
    log::warn("could not save the roles: the next client will wake the endpoint before it is authenticated", {{"error", kept.error()}});
  }
}

}  // namespace helium::compute
