// DatabaseChecks looks for the problems of a primary that only SQL shows: failing subscriptions, old transaction ids,
// and replication slots that hold back WAL.
//
// It has its own thread. Its queries do not count as activity. The Compute and the session must outlive it.

#pragma once

#include "common/base/threads/periodic_task.h"
#include "compute/agent/compute.h"
#include "compute/agent/postgres/agent_session.h"

namespace helium::agent {

class DatabaseChecks {
 public:
  DatabaseChecks(const Compute& compute, AgentSession& session);

  // Returns the latest results, together with the agent's waiting times. Thread safe.
  wire::EndpointHealth health() const;

 private:
  void check(AgentSession& session);

  const Compute& compute_;
  uint64_t ticks_ = 0;
  struct Subscription {
    std::string errors;
    uint64_t stopped_checks = 0, failing_until = 0;
  };
  std::map<std::string, Subscription> subscriptions_;  // By OID. Only task_ uses it, like ticks_.
  std::atomic<uint32_t> failing_subscriptions_ = 0, transaction_id_age_ = 0;
  std::atomic<uint64_t> slot_wal_bytes_ = 0;
  PeriodicTask task_;
};

}  // namespace helium::agent
