// SuspendController handles the agent's connections (links) to proxies (docs/guides/proxy.md). It notifies the proxies
// when PostgreSQL accepts clients, and returns the current verifier of a role on request. It also suspends an idle
// endpoint: it makes the proxies hold back new clients, checks for activity once more, saves a copy of the roles and
// requests a fast stop. If the node can freeze the endpoint, it pauses the endpoint instead (pause.h).
//
// It runs no SQL if the endpoint has no suspend timeout and no proxy sends a request.
// Ownership: the Compute must outlive it. Threads: it runs its own thread. Any other thread may call the public
// methods.

#pragma once

#include <atomic>
#include <chrono>
#include <map>
#include <thread>

#include "common/base/threads/mutex.h"
#include "compute/agent/compute.h"
#include "compute/agent/postgres/agent_session.h"
#include "common/wire/quiesce.h"
#include "compute/agent/server/pause.h"

namespace helium::agent {

class SuspendController {
 public:
  // See Pause for `spec_digest`.
  SuspendController(Compute& compute, std::string spec_digest)
      : compute_(compute),
        timeout_seconds_(compute.spec().suspend_timeout_seconds),
        pause_(compute, std::move(spec_digest)) {}
  ~SuspendController();

  // Creates the socket in the endpoint's directory and starts the thread. Call it before PostgreSQL starts.
  Status start();

  void set_suspend_timeout(double seconds);  // 0 means never suspend.
  // Returns the idle time and the reasons not to suspend, as of the last poll.
  IdleTracker activity() const;
  AgentSession& session() { return session_; }
  // Stops the endpoint now, unless it is busy or paused. Returns when that is decided, or after a few seconds.
  void try_suspend_now();
  // Ends a pause. See Pause::resume().
  Status resume(const std::string& spec_digest);

 private:
  using Clock = std::chrono::steady_clock;
  struct Link {
    Fd socket;
    std::string received;
    bool is_open = false;
  };

  void run(const std::stop_token& stop);
  void serve(Clock::duration timeout);
  bool receive_messages(Link& link);  // Receives and handles messages. Returns false if the link has ended.
  void send_message(Link& link, const wire::LinkMessage& message);
  void open_links();
  void adopt_session_of_start();
  wire::LinkMessage read_role(const std::string& name);
  bool poll_activity();  // Polls PostgreSQL. Returns true if there was activity.
  Clock::duration time_until_next_poll() const;
  enum class Suspension { kNone, kPaused, kStopping };
  Suspension try_suspend();
  bool wait_while_paused(const std::stop_token& stop);
  bool quiesce_proxies();
  void save_roles(const std::vector<wire::LinkRole>& roles);
  void wake();

  Compute& compute_;
  std::atomic<double> timeout_seconds_;
  Pause pause_;
  std::atomic<int> paused_polls_{0};  // Counted since the pause began, or since the node last tried to end it.
  AgentSession session_{compute_.spec().pg_address};
  Fd dir_, listener_, wakeup_fd_;

  // Only the controller's own thread uses the following fields.
  bool removed_copy_ = false;  // The saved copy of the roles was removed, and the removal is not synced yet.
  std::map<int, Link> links_;  // Keyed by file descriptor.
  wire::Quiesce quiesce_;
  Clock::time_point polled_at_ = Clock::now();
  Clock::time_point resumed_at_, role_read_at_;
  std::jthread dir_sync_;

  mutable Mutex mutex_;
  CondVar suspend_attempted_;
  IdleTracker idle_ GUARDED_BY(mutex_);
  std::atomic<bool> suspend_requested_{false};  // Changed only while mutex_ is held.

  std::jthread thread_;
};

}  // namespace helium::agent
