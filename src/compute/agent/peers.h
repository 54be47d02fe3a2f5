// Peers holds the addresses of the servers that a read-only compute talks to, and what they have reported about the
// timeline's WAL. It outlives individual runs, because safekeepers can be replaced and tenants and primaries can move
// while a compute is running.
//
// The safekeepers report their own membership. The control plane provides the addresses of pageservers and primaries.
// Errors: none. A peer that does not respond is skipped.
// Threads: thread-safe. find_primary(), fetch_feedback() and poll_safekeepers() block for up to two seconds per peer.

#pragma once

#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <set>
#include <vector>

#include "common/base/lsn.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread_pool.h"
#include "compute/agent/endpoint_spec.h"
#include "common/wire/term_history.h"

namespace helium::agent {

class Peers {
 public:
  explicit Peers(const EndpointSpec& spec);

  void set_pageserver_apis(std::vector<HostPort> apis);
  std::vector<HostPort> pageserver_apis() const;

  struct Primary {
    HostPort pg_address;  // Without a host, the primary must be reached through its Unix socket.
    Lsn commit_lsn;
    pid_t agent = 0;
    uint64_t term = 0;
    HostPort api{};  // The address of its agent.
    std::string describe() const {
      return pg_address.host.empty() ? "the primary" : "the primary at " + to_string(pg_address);
    }
  };
  void set_primary_apis(std::vector<HostPort> apis);
  // Returns the running primary of this timeline that has the highest term.
  std::optional<Primary> find_primary() const;

  // The hot standby feedback of one standby. A primary's agent collects it with set_standby_apis(), standby_apis() and
  // fetch_feedback().
  struct Feedback {
    uint64_t xmin = 0;  // epoch << 32 | xid; 0 if the standby does not run or sends no feedback
    uint64_t term = 0;  // The term of the primary that last confirmed the feedback.
  };
  void set_standby_apis(std::vector<HostPort> apis);
  std::vector<HostPort> standby_apis() const;
  // Requests the feedback from the standby's agent at `api`. Returns nullopt after a timeout.
  std::optional<Feedback> fetch_feedback(const HostPort& api) const;

  struct Safekeeper {
    uint64_t id = 0;
    HostPort wal;
    Lsn commit_lsn;
  };
  struct WalService {
    std::vector<Safekeeper> responding;  // The safekeepers that responded to the last poll, highest commit_lsn first.
    Lsn start_lsn;                       // where the timeline's own WAL begins
    Lsn commit_lsn;                      // The highest commit LSN reported so far.
  };
  // Requests the status of every safekeeper, and updates wal_service() and the membership from the responses. Once a
  // majority has responded, it waits only briefly for the others, whose responses are still used when they arrive.
  void poll_safekeepers();
  // Records that WAL is committed at least up to `commit_lsn`.
  void advance_commit_lsn(Lsn commit_lsn);
  WalService wal_service() const;

  // Compares the "term_history" of a safekeeper's or pageserver's response, which has WAL committed up to `commit_lsn`,
  // with the longest history seen so far. `source` names that server in the error.
  void check_term_history(const nlohmann::json& entries, Lsn commit_lsn, const std::string& source);
  // Returns kExists if check_term_history() has ever found that two storage servers hold different committed WAL. That
  // can happen when storage was restored to an earlier state (docs/concepts/restored-state.md).
  Status check_histories_agree() const;

 private:
  void poll_safekeeper(const SafekeeperAddress& safekeeper);

  const TenantTimelineId timeline_;

  mutable Mutex mutex_;  // Never held during a request.
  std::vector<HostPort> pageserver_apis_ GUARDED_BY(mutex_);
  std::vector<HostPort> primary_apis_ GUARDED_BY(mutex_);
  std::vector<HostPort> standby_apis_ GUARDED_BY(mutex_);
  std::vector<SafekeeperAddress> members_ GUARDED_BY(mutex_);
  uint32_t generation_ GUARDED_BY(mutex_);
  WalService wal_service_ GUARDED_BY(mutex_);
  // The longest term history that a server has reported. Its WAL is committed up to history_end_lsn_.
  TermHistory history_ GUARDED_BY(mutex_);
  Lsn history_end_lsn_ GUARDED_BY(mutex_);
  Status history_conflict_ GUARDED_BY(mutex_);
  std::set<uint64_t> being_polled_ GUARDED_BY(mutex_);  // The safekeepers with an outstanding status request.
  CondVar polled_;
  ThreadPool poll_threads_{16};  // Declared last, because its tasks use the other members.
};

}  // namespace helium::agent
