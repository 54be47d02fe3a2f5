// Protects the rows that running standbys need, from a primary's start until those standbys have connected to it.
//
// PostgreSQL forgets hot standby feedback when it stops. Before it starts again, the agent requests the xmin of each
// standby. If any standby has one, no process may read a table until the agent has sent that xmin through its own
// replication connection (compute/vfs/preload/postgres/launcher.h). The agent keeps that connection until each standby
// has connected itself or has stopped.
// Ownership: `spec` and `peers` must outlive this object.
// Errors: prepare() returns kIo. Later errors are logged, and the primary accepts clients anyway.
// Threads: prepare() runs on the thread that prepares the run, and the other methods on the main thread.

#pragma once

#include <atomic>
#include <thread>

#include "compute/agent/peers.h"

namespace helium::agent {

class FeedbackHandover {
 public:
  FeedbackHandover(const EndpointSpec& spec, const Peers& peers) : spec_(spec), peers_(peers) {}

  // Requests the standbys' xmin values, and blocks table access if there are any. Call it after the data directory is
  // written and before PostgreSQL starts. `term` is the term that this primary won.
  Status prepare(uint64_t term);
  // Returns true when PostgreSQL has received the standbys' xmin, or the attempt has failed. Call it repeatedly once
  // PostgreSQL accepts connections. The first call starts sending the xmin.
  bool is_ready(Lsn commit_lsn);
  void stop() { thread_ = {}; }

 private:
  void run(const std::stop_token& stop, Lsn commit_lsn);
  uint64_t oldest_xmin() const;
  void release_backends();

  const EndpointSpec& spec_;
  const Peers& peers_;
  uint64_t term_ = 0;
  // API address and xmin of each standby that has not connected yet.
  std::vector<std::pair<HostPort, uint64_t>> standbys_;
  std::atomic<bool> is_ready_{true};
  std::jthread thread_;
};

}  // namespace helium::agent
