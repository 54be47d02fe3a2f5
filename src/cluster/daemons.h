// The storage daemons of a cluster: how each is started, known to be ready, and stopped.
//
// Several start at once; what is printed keeps the order of the list. Functions print progress on stdout.

#pragma once

#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "base/result.h"
#include "cluster/cluster.h"

namespace helium::cluster {

enum class StopMode { kFast, kImmediate };

struct Daemon {
  std::string name;       // "safekeeper 1": in messages
  std::string announced;  // "Starting safekeeper at '127.0.0.1:5454' in '.helium/safekeepers/sk1'."
  std::string program;    // found beside our own
  std::vector<std::string> arguments;
  DaemonFiles files;
  std::vector<std::pair<HostPort, std::string>> ports;  // what it listens on, and what for
  HostPort status;                                      // answers /v1/status when it is ready
  std::string remedy;                                   // what to do about a port that another program has
  bool is_dispensable = false;                          // one of several pageservers: other tenants do without it
  std::function<Status(std::vector<std::string>& argv)> admit;  // before each launch, if it needs credentials
};

// The cluster outlives what these return.
Daemon broker_daemon(const Cluster& cluster);
Daemon pageserver_daemon(const Cluster& cluster, const PageserverConfig& pageserver);
// kNotFound for an id that the cluster does not have; names those that it has.
Result<Daemon> safekeeper_daemon(const Cluster& cluster, uint64_t id);
// Broker, pageservers, safekeepers: the order of `helium start`.
std::vector<Daemon> storage_daemons(const Cluster& cluster);

// Its process, found by the pid file or by its port.
std::optional<pid_t> find_daemon(const Daemon& daemon);
// It has ended, and no stop has taken its pid file away.
bool has_crashed(const Daemon& daemon);

// Returns when all answer. Those that run already are left alone. An error names the daemon and brings the last
// lines of its log; the others stay up. With `done_without` the error of a dispensable one goes there, and ends nothing.
Status start_daemons(const std::vector<Daemon>& daemons, Status* done_without = nullptr);

// Starts another process, which takes the ports of the running one over. Call under the cluster's lock.
Status replace_daemon(Daemon daemon);

// Fast: SIGTERM, and SIGKILL after a long wait would be wrong: kTimeout says what to do. Immediate: SIGKILL, from
// which every daemon recovers. One that does not run is fine.
Status stop_daemons(const std::vector<Daemon>& daemons, StopMode mode);

// Prints where it runs; kUnavailable when it does not, or does not answer.
Status print_daemon_status(const Daemon& daemon);

// Waits until GET /v1/status on `status` is answered and `is_ready(body)` says so. Ends early when the process does.
// `body` is the answer's text. What it waits for according to `waits_for(body)`, if anything, is said once that lasts.
// Errors carry the last lines of the log, from `log_from` on.
enum class Readiness { kNotYet, kReady, kFailed };
Status wait_until_ready(const std::string& name, pid_t pid, const HostPort& status, const DaemonFiles& files,
                        uintmax_t log_from, Timeout timeout, Readiness (*is_ready)(const std::string& body),
                        std::string (*waits_for)(const std::string& body) = nullptr, const Fd& ready_pipe = {});

}  // namespace helium::cluster
