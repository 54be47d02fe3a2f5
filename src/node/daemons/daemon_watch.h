// DaemonWatch checks one daemon, and kills it if it hangs. Whoever supervises the daemon then starts it again. The
// class is not thread safe.

#pragma once

#include "common/process/hang_watch.h"
#include "node/daemons/daemons.h"
#include "common/http/client.h"

namespace helium::node {

inline constexpr Timeout kDaemonCheckTimeout{3000};

// Sends the request to which the daemon does not respond if it hangs. It is thread safe.
Result<http::Response> request_health(const Daemon& daemon, Timeout timeout);

class DaemonWatch {
 public:
  explicit DaemonWatch(Daemon daemon) : daemon_(std::move(daemon)) {}

  // Sends one request, and returns why the daemon does not work: kUnavailable if it refuses clients, and kTimeout
  // without a response. Call it about once a second.
  Status check();
  const HostPort& address() const { return daemon_.status; }

 private:
  bool is_overloaded(pid_t pid);

  Daemon daemon_;
  Timeout processor_time_{0};
  std::optional<pid_t> pid_;  // That of the last check, if it failed.
  std::optional<pid_t> responding_pid_;
  process::HangWatch hang_;
};

}  // namespace helium::node
