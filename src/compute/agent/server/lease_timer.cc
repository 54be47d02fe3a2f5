#include "compute/agent/server/lease_timer.h"

#include <csignal>
#include "common/base/log.h"
#include "compute/agent/standby/relayed_peer.h"
#include "common/io/durable_file.h"
#include "compute/agent/postgres/data_directory.h"
#include "compute/agent/postgres/postgres_process.h"

namespace helium::agent {
namespace {

constexpr Timeout kLeaseTimerInterval{1000};

// CLOCK_BOOTTIME keeps running while the machine is suspended.
timespec boot_time_after(std::chrono::seconds duration) {
  timespec time{};
  ::clock_gettime(CLOCK_BOOTTIME, &time);
  time.tv_sec += duration.count();
  return time;
}

// Returns true if PostgreSQL is shutting down or has exited. A clean stop may outlast the lease, because `helium stop`
// first stops the daemons that grant it.
bool has_begun_shutdown(const Compute& compute) {
  if (compute.is_saving()) return true;
  if (compute.state().status != ComputeStatus::kStopping) return false;
  const Result<std::string> lock_file = read_text_file(std::filesystem::path(kPgdata) / "postmaster.pid");
  return lock_file ? postmaster_status(*lock_file) == "stopping" : lock_file.error().code == ErrorCode::kNotFound;
}

// An `end` of zero stops the timer.
void set_timer(timer_t timer, timespec end) {
  const itimerspec setting{{}, end};
  ::timer_settime(timer, TIMER_ABSTIME, &setting, nullptr);
}

}  // namespace

// A replica is allowed to lag, so it gets more time.
LeaseTimer::LeaseTimer(const Compute& compute, std::string endpoint_id)
    : compute_(compute),
      is_primary_(compute.spec().mode == EndpointMode::kPrimary),
      endpoint_id_(std::move(endpoint_id)),
      duration_(is_primary_ ? wire::kPortsClosedAfter - std::chrono::seconds(1) : std::chrono::seconds(60)) {}

LeaseTimer::~LeaseTimer() {
  task_ = {};
  if (timer_) ::timer_delete(*timer_);
}

Status LeaseTimer::start(bool needs_lease) {
  sigevent event{};
  event.sigev_notify = SIGEV_SIGNAL;
  event.sigev_signo = SIGKILL;
  timer_t timer{};
  if (::timer_create(CLOCK_BOOTTIME, &event, &timer) != 0) return fail_errno("create the timer of the lease", errno);
  timer_ = timer;
  is_running_ = needs_lease;
  if (is_running_) set_timer(timer, boot_time_after(duration_));
  task_ = {kLeaseTimerInterval, PeriodicTask::FirstRun::kImmediately, [this] { renew(); }};
  return {};
}

void LeaseTimer::renew() {
  using enum wire::RelayStatus;
  const timespec end = boot_time_after(duration_);
  const wire::RelayResponse response =
      call_relay({.kind = wire::RelayKind::kMayServe, .id = endpoint_id_}, 2 * kLeaseTimerInterval);
  was_routed_here_ |= response.is_ok();
  // kNotFound means that the node needs no lease. A compute at a point in time never has a route, so it gets kOutdated.
  if (response.is_ok() || response.status == kNotFound ||
      (response.status == kOutdated && !is_primary_ && !was_routed_here_)) {
    is_running_ = response.status != kNotFound;
    refusals_ = 0;
    set_timer(*timer_, is_running_ ? end : timespec());
  } else if (is_running_ && has_begun_shutdown(compute_)) {
    set_timer(*timer_, end);
  } else if (is_running_ && ++refusals_ == 2) {
    log::info("this endpoint will be killed unless the relay confirms its lease", {{"reason", response.body}});
  }
}

}  // namespace helium::agent
