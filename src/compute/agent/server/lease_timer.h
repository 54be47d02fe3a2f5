// LeaseTimer ends an endpoint that has its own TCP port, unless the relay keeps confirming that it may serve
// (docs/protocols/relay.md).
//
// A timer of the kernel sends SIGKILL to the agent, and PostgreSQL dies with it. That needs no disk, and works
// whichever process hangs. Source: timer_create(2). The class is not thread safe.

#pragma once

#include <ctime>
#include <optional>
#include <string>
#include "common/base/result.h"
#include "common/base/threads/periodic_task.h"
#include "compute/agent/compute.h"

namespace helium::agent {

class LeaseTimer {
 public:
  // `compute` must outlive it.
  LeaseTimer(const Compute& compute, std::string endpoint_id);
  ~LeaseTimer();

  // Call it before PostgreSQL starts. Without `needs_lease`, the timer runs only once the relay has reported a lease.
  Status start(bool needs_lease);

 private:
  void renew();

  const Compute& compute_;
  const bool is_primary_;
  const std::string endpoint_id_;
  const std::chrono::seconds duration_;
  std::optional<timer_t> timer_;
  bool is_running_ = false, was_routed_here_ = false;
  unsigned refusals_ = 0;
  PeriodicTask task_;
};

}  // namespace helium::agent
