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
#include <thread>

#include "compute/compute.h"
#include "compute/own_session.h"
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
  OwnSession& session() { return session_; }
  // Now, if nobody is busy. Returns when that is decided, or after some seconds.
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
  bool look();  // true: there was activity
  Clock::duration until_next_look() const;
  bool fall_asleep();
  bool proxies_agree();
  void keep_roles(const std::vector<wire::LinkRole>& roles);
  void ring();

  Compute& compute_;
  std::atomic<double> timeout_seconds_;
  OwnSession session_{compute_.spec().pg_address};
  Fd folder_, listener_, bell_;

  // Its own thread.
  bool removed_copy_ = false;  // and that is not durable yet
  std::map<int, Link> links_;  // by descriptor
  wire::Quiesce quiesce_;
  Clock::time_point looked_at_ = Clock::now();

  mutable std::mutex mutex_;
  std::condition_variable tried_;
  IdleClock idle_;                        // guarded by mutex_
  std::atomic<bool> sleep_asked_{false};  // changed under it

  std::jthread thread_;
};

}  // namespace helium::compute
