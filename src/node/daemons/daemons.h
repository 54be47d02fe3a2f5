// Describes the storage daemons of a cluster, and starts them, waits until they are ready, and stops them.
//
// Several daemons start concurrently, but the output keeps the order of the list. The functions print progress on
// stdout.

#pragma once

#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/result.h"
#include "common/state/cluster_dir.h"

namespace helium::node {

enum class StopMode { kFast, kImmediate };

struct Daemon {
  std::string id;    // The name in reports and of its credentials, such as "safekeeper-1".
  std::string name;  // The name in messages, such as "safekeeper 1".
  // Printed at the start, such as "Starting safekeeper at '127.0.0.1:5454' in '.helium/safekeepers/sk1'."
  std::string start_message;
  std::string program;  // The executable's name, in the same directory as this program.
  std::vector<std::string> arguments;
  process::DaemonFiles files;
  std::vector<std::pair<HostPort, std::string>> ports;  // The addresses that it listens on, with their purposes.
  // The address at which the daemon responds to /v1/status once it is ready.
  HostPort status;
  std::string port_conflict_hint;  // The hint for the error that one of the ports is in use.
  // True if the cluster may start without this daemon. That applies to a pageserver if there are several, because the
  // tenants of the other pageservers do not need it.
  bool is_optional = false;
  std::function<Status(std::vector<std::string>& argv)>
      add_credentials;  // If set, called before each launch to add credentials.

  // Adds the option to `arguments`, unless its value is empty.
  void add_option(const std::string& option, const std::string& value) {
    if (!value.empty()) arguments.insert(arguments.end(), {option, value});
  }
  // Returns the address at which it serves, for messages.
  std::string address() const { return ports.empty() ? "-" : to_string(ports.front().first); }
};

// `cluster` must outlive the Daemon objects that these functions return.
Daemon broker_daemon(const state::ClusterDir& cluster);
Daemon pageserver_daemon(const state::ClusterDir& cluster, const state::PageserverConfig& pageserver);
// Returns kNotFound, listing the existing ids, if the cluster has no such safekeeper.
Result<Daemon> safekeeper_daemon(const state::ClusterDir& cluster, uint64_t id);
// Returns the broker, the pageservers and the safekeepers of this machine, in the order in which `helium start` starts
// them.
std::vector<Daemon> storage_daemons(const state::ClusterDir& cluster);

// Returns the pid of the running daemon, found through its pid file or its port.
std::optional<pid_t> find_daemon(const Daemon& daemon);
// Returns true if the daemon has exited but its pid file remains. A regular stop removes that file.
bool has_crashed(const Daemon& daemon);

// Starts the daemons that are not running yet, and returns when they respond. An error names the daemon and includes
// the last lines of its log. The other daemons keep running. If `optional_daemon_error` is given, the error of a daemon
// with `is_optional` is stored there and does not fail the call.
Status start_daemons(const std::vector<Daemon>& daemons, Status* optional_daemon_error = nullptr);

// Starts the daemon, and does not wait until it responds.
Status launch_daemon(const Daemon& daemon);

// Starts a new process that takes over the ports of the running daemon. The caller must hold lock_daemons().
Status replace_daemon(Daemon daemon);

// Stops the daemons that are running. kFast sends SIGTERM and never escalates to SIGKILL. If a daemon takes too long,
// the result is kTimeout with advice. kImmediate sends SIGKILL, from which every daemon can recover.
Status stop_daemons(const std::vector<Daemon>& daemons, StopMode mode);

// Prints the daemon's pid and addresses. Returns kUnavailable if it is not running or does not respond.
Status print_daemon_status(const Daemon& daemon);

// wait_until_ready() polls GET /v1/status at `status` until `is_ready` returns kReady for the response body. It fails
// early if the process exits. If `waits_for` keeps returning the same reason for the delay, that reason is printed
// once. Errors include the last lines of the log, starting no earlier than byte `log_offset`.
enum class Readiness { kNotYet, kReady, kFailed };
Status wait_until_ready(const std::string& name, pid_t pid, const HostPort& status, const process::DaemonFiles& files,
                        uintmax_t log_offset, Timeout timeout, Readiness (*is_ready)(const std::string& body),
                        std::string (*waits_for)(const std::string& body) = nullptr, const Fd& ready_pipe = {},
                        bool is_interruptible = false);

// Fails with advice unless `node` is this machine. `daemon_name` is for the message, such as "safekeeper 4".
Status check_is_local(const state::ClusterConfig& config, state::NodeId node, const std::string& daemon_name);

// Makes helium_node leave the daemon alone, as stop_daemons() does.
void keep_stopped(const Daemon& daemon);
void allow_restart(const Daemon& daemon);  // Undoes that.
// Returns true if stop_daemons() has stopped the daemon of a node, and start_daemons() has not been called for it
// since. helium_node leaves such a daemon alone.
bool was_stopped_by_command(const Daemon& daemon);

}  // namespace helium::node
