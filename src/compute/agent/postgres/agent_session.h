// AgentSession is the single session through which the agent queries its PostgreSQL. Its queries do not count as
// activity, however often the control plane or an unauthenticated proxy client causes them. The session is opened on
// demand, and reopened after an error.
// Threads: thread-safe. Calls are serialized.

#pragma once

#include <chrono>
#include <optional>

#include "common/base/threads/mutex.h"
#include "compute/agent/server/activity.h"
#include "compute/agent/server/catalog.h"

namespace helium::agent {

class AgentSession {
 public:
  explicit AgentSession(HostPort postgres) : postgres_(std::move(postgres)) {}

  // Calls `work` with the session's connection, and returns the Result that `work` returns. An error closes the
  // session.
  template <typename Work>
  std::invoke_result_t<Work, PgConnection&> run(Work work) {
    const MutexLock lock(mutex_);
    if (!connection_) {
      HELIUM_ASSIGN(connection_, connect_without_logging(postgres_));
      opened_at_ = std::chrono::steady_clock::now();
      ++sessions_opened_;
    }
    auto result = work(*connection_);
    if (!result) connection_.reset();
    return result;
  }
  // Uses a connection from connect_without_logging(), unless the session is open.
  void adopt(PgConnection connection) {
    const MutexLock lock(mutex_);
    if (connection_) return;
    connection_ = std::move(connection);
    opened_at_ = std::chrono::steady_clock::now();
  }
  Result<Activity> read_activity() {
    return run([this](PgConnection& connection) {
      mutex_.assume_held();  // run() holds it.
      return query_activity(connection, sessions_opened_);
    });
  }
  // Closes the session if it was opened at least `age` ago. Does nothing while another thread is using it.
  void close_if_older(std::chrono::milliseconds age) {
    const MutexLock lock(mutex_, std::try_to_lock);
    if (lock.owns_lock() && std::chrono::steady_clock::now() - opened_at_ >= age) connection_.reset();
  }

 private:
  const HostPort postgres_;
  Mutex mutex_;
  std::optional<PgConnection> connection_ GUARDED_BY(mutex_);
  std::chrono::steady_clock::time_point opened_at_ GUARDED_BY(mutex_);
  uint64_t sessions_opened_ GUARDED_BY(mutex_) = 0;
};

}  // namespace helium::agent
