// Doorman: the agent's side of its links to proxies. It tells them when PostgreSQL takes clients and what a role's verifier is now,
// and it puts an idle endpoint to sleep: quiesce, one more look, a copy of the roles, a fast stop. docs/proxy.md.
//
// An endpoint that never sleeps and that no proxy asks about gets no SQL from here.
// Ownership: the compute outlives it. Threads: has one; the public functions are for any other.

#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <map>
#include <mutex>
#include <optional>
#include <thread>

#include "compute/activity.h"
#include "compute/compute.h"
#include "wire/quiesce.h"

namespace helium::compute {

class Doorman {
 public:
  explicit Doorman(Compute& compute) : compute_(compute), timeout_seconds_(compute.spec().suspend_timeout_seconds) {}
  ~Doorman();

  // In the endpoint's folder, before PostgreSQL starts.
  Status start();

  void set_suspend_timeout(double seconds);  // 0: never
  IdleClock activity() const;
  // Before a stop that was ordered: if nobody is busy it becomes a sleep, which leaves a copy of the roles. Waits a moment at most.
  void try_to_sleep();

 private:
  using Clock = std::chrono::steady_clock;
  struct Link {
    Fd socket;
    std::string received;
    bool is_open = false;
  };

  void run(const std::stop_token& stop);
  void serve(Clock::duration patience);
  bool hear(Link& link);  // false: it has ended
  void tell(Link& link, const wire::LinkMessage& message);
  void open_links();
  wire::LinkMessage role(const std::string& name);
  Result<PgConnection*> sql();
  bool look();  // true: there was activity
  Clock::duration until_next_look() const;
  bool fall_asleep();
  bool proxies_agree();
  void keep_roles(const std::vector<wire::LinkRole>& roles);
  void ring();

  Compute& compute_;
  std::atomic<double> timeout_seconds_;
  std::atomic<bool> knows_proxies_{false};
  Fd folder_, listener_, bell_;

  // Its own thread.
  bool removed_copy_ = false;  // and that is not durable yet
  std::map<int, Link> links_;  // by descriptor
  wire::Quiesce quiesce_;
  std::optional<PgConnection> connection_;
  uint64_t sessions_ = 0;
  Clock::time_point connected_at_, looked_at_ = Clock::now();

  mutable std::mutex mutex_;
  std::condition_variable tried_;
  IdleClock idle_;                        // guarded by mutex_
  std::atomic<bool> sleep_asked_{false};  // changed under it

  std::jthread thread_;
};

}  // namespace helium::compute
