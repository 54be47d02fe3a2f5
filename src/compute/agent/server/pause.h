// Pause suspends an idle primary without stopping it, so that its node can freeze it (docs/protocols/freezing.md).
//
// A paused endpoint has no client sessions, and its sockets for proxies and clients have other names. It therefore
// looks stopped, and cannot serve an outdated row, even while its processes run.
// Ownership: the Compute must outlive it. Paths are relative to the current directory, which is the endpoint's.
// Threads: any thread may call is_paused() and resume(). The SuspendController's thread calls the other methods.

#pragma once

#include <atomic>
#include <string>

#include "compute/agent/compute.h"
#include "compute/agent/postgres/agent_session.h"

namespace helium::agent {

class Pause {
 public:
  // `spec_digest` identifies the spec with which the agent has started. If it is empty, the endpoint never pauses.
  Pause(Compute& compute, std::string spec_digest);

  // Returns false if the endpoint must stop instead.
  bool is_possible() const;
  // Closes PostgreSQL to clients, ends their sessions and makes a checkpoint. Call it after the proxies have agreed to
  // a suspension. After an error of this method or of begin(), the caller must stop the endpoint.
  Status prepare(AgentSession& session);
  // Closes the agent to new links of proxies. The node may freeze the endpoint from now on.
  Status begin();
  // Ends a pause for good, because the endpoint is stopping.
  void abandon();

  bool is_paused() const { return is_paused_; }
  // Opens the endpoint again, after the safekeepers have confirmed its term. Does nothing if it is not paused.
  // Errors: kTimeout if no quorum responds, and the call may be repeated. kExists if the endpoint needs a new start.
  Status resume(const std::string& spec_digest);

 private:
  std::string postgres_socket() const;

  Compute& compute_;
  const std::string spec_digest_;
  const std::string system_settings_;  // The settings of ALTER SYSTEM at the agent's start.
  Mutex mutex_;                        // Serializes the changes of is_paused_ and of the sockets' names.
  std::atomic<bool> is_paused_{false};
  std::atomic<uint64_t> restarts_{0};  // PostgreSQL's restarts before the pause.
};

}  // namespace helium::agent
