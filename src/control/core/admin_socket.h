// The Unix socket run/admin.sock, on which helium_control serves the `helium` command (docs/protocols/admin.md).
//
// Requests carry no key. Only the cluster's owner can reach the socket, and that user can read all keys anyway.
#pragma once

#include "common/http/message.h"
#include "control/state/cluster.h"

namespace helium::control {

inline constexpr const char* kNoDaemonMessage = "helium_control is not running";

// Creates the socket, replacing that of an earlier process.
Result<Fd> listen_for_commands(const state::Cluster& cluster);

// Returns true if helium_control responds on the socket. A daemon that hangs makes this call wait for a few seconds.
bool control_daemon_responds(const state::Cluster& cluster);
// Waits some seconds for a daemon that may be restarting, as it does after it has been the leader. Errors:
// kUnavailable.
Status wait_for_control_daemon(const state::Cluster& cluster);

// Sends a request, and waits as long as the daemon needs. Returns kUnavailable if the request was not sent, and
// kTimeout if the daemon exited or hung before it responded, in which case it may have executed the request.
Result<http::Response> call_control_daemon(const state::Cluster& cluster, std::string_view method,
                                           const std::string& target, const std::string& body = "");

// While it exists, printed lines and log lines of a command's own process go to the control plane's log. No other
// thread may print meanwhile. In a daemon it does nothing.
class LogToControlLog {
 public:
  explicit LogToControlLog(const state::Cluster& cluster);
  ~LogToControlLog();

 private:
  Fd terminal_;
};

}  // namespace helium::control
