#include "control/election/election.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdlib>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "common/http/client.h"
#include "control/election/etcd_member.h"
#include "control/election/leadership.h"
#include "control/election/stopping_nodes.h"
#include "control/store/etcd/replica.h"
#include "control/store/etcd/state_log.h"
#include "control/store/keys.h"
#include "control/store/state_files.h"
#include "node/daemons/disk_check.h"

namespace helium::election {
namespace {

using namespace std::chrono_literals;
namespace etcd = state::etcd;
using ElectionClock = std::chrono::steady_clock;

constexpr auto kLeaderLeaseDuration = 3s;
constexpr auto kRenewalInterval = 300ms, kFollowInterval = 300ms, kRetryInterval = 100ms;
constexpr Timeout kElectionRequestTimeout = 1s;
// A node that is draining, stopping or full campaigns only if no other node has done so for this long.
constexpr auto kDrainingDelay = 3s;
// A node that reaches too few control nodes waits longer still. It could fail nothing over, and might never hand over.
constexpr auto kCutOffDelay = 2 * kDrainingDelay;
constexpr Timeout kProbeTimeout = 500ms;
// A leader stops leading if it could not write to its disk for this long. A busy disk can take seconds for one sync.
constexpr auto kDiskTimeout = 10s, kDiskCheckInterval = 1s;
constexpr state::Revision kCommitsPerSnapshot = 5000;
// A start number is used before it is committed, so the last leader may have used some that the state lacks.
constexpr uint64_t kSkippedStartNumbers = 10'000;

// The state of the process's election. Its threads run until the process exits.
struct Election {
  std::filesystem::path dir;  // It is set before `is_running`, like the next field.
  state::RecordStore replica;
  std::atomic<bool> is_running = false, has_won = true, is_serving = true;
  std::atomic<int64_t> lease = 0;  // It is set once, and stays set after it has been lost.
  std::atomic<ElectionClock::time_point> lease_end{};
  std::atomic<ElectionClock::time_point> current_at{};     // The replica has all commits that were finished then.
  std::atomic<ElectionClock::time_point> majority_at{};    // The last response of etcd, or the start of the process.
  std::atomic<ElectionClock::time_point> disk_works_at{};  // The last check that passed, or the start of the checks.
  std::atomic<bool> has_passed_disk_check = false;         // The result of the last check.
  std::atomic<unsigned> slow_disk_checks = 0;              // The latest checks in a row that took over a second.
  Fd epoch_file;
  Mutex mutex;
  std::optional<KnownLeader> leader GUARDED_BY(mutex);
};

Election& own_election() {
  static auto* const instance = new Election;
  return *instance;
}

bool has_disk_timed_out() {
  return own_election().is_running && ElectionClock::now() > own_election().disk_works_at.load() + kDiskTimeout;
}

// Records whether the disk works. A leader with a failed disk could still renew its lease, but could commit nothing.
[[noreturn]] void check_disk_repeatedly() {
  Election& self = own_election();
  for (bool was_working = true;; std::this_thread::sleep_for(kDiskCheckInterval)) {
    const ElectionClock::time_point begin = ElectionClock::now();
    const Status checked = node::check_disk(self.dir);
    self.slow_disk_checks = ElectionClock::now() - begin > 1s ? self.slow_disk_checks + 1 : 0;
    if (checked) self.disk_works_at = ElectionClock::now();
    self.has_passed_disk_check = checked.has_value();
    if (std::exchange(was_working, checked.has_value()) && !checked)
      log::info("this node cannot write to its disk, so it cannot be the leader", {{"error", checked.error()}});
  }
}

// Exiting ends all work of the leader at once. helium_node starts the process again, as a follower.
[[noreturn]] void stop_leading(const std::string& reason) {
  log::info("this node is no longer the leader, so the control plane restarts", {{"reason", reason}});
  std::_Exit(0);
}

Status start_detached(auto work) {
  HELIUM_ASSIGN(std::thread thread, start_thread(std::move(work)));
  thread.detach();
  return {};
}

// A member that is cut off may still renew a lease for a moment, so a renewal counts only after a read by the majority.
[[noreturn]] void renew_lease_repeatedly(const etcd::Leader& own) {
  const etcd::Client client(own_election().dir, kElectionRequestTimeout);
  while (true) {
    const ElectionClock::time_point begin = ElectionClock::now();
    const Result<bool> is_alive = client.renew_lease(own.lease);
    const Result<etcd::LogStatus> status = is_alive ? etcd::read_status(client) : fail(is_alive.error());
    if (status && (!*is_alive || !status->leader || status->leader->epoch != own.epoch))
      stop_leading("its lease has ended");
    if (status) own_election().lease_end = begin + kLeaderLeaseDuration;
    std::this_thread::sleep_until(begin + kRenewalInterval);
  }
}

// Campaigns, and keeps the lease if it wins. Returns the epoch.
Result<etcd::Epoch> acquire_lease(state::NodeId node) {
  Election& self = own_election();
  const ElectionClock::time_point begin = ElectionClock::now();
  HELIUM_ASSIGN(const etcd::Leader own,
                etcd::campaign(etcd::Client(self.dir, kElectionRequestTimeout), node, kLeaderLeaseDuration));
  self.lease_end = begin + kLeaderLeaseDuration;
  self.lease = own.lease;
  const auto watch_lease = [&self] {
    for (; ElectionClock::now() < self.lease_end.load(); std::this_thread::sleep_for(50ms)) {
      if (has_disk_timed_out()) stop_leading("it cannot write to its disk");
    }
    stop_leading("it could not renew its lease");
  };
  if (!start_detached(watch_lease) || !start_detached([own] { renew_lease_repeatedly(own); }))
    stop_leading("it could not start a thread");
  return own.epoch;
}

// Writes the keys and the credentials that the leader has changed.
Status follow_files(const state::Cluster& cluster) {
  HELIUM_TRY(state::sync_state_files(cluster));
  return state::publish_trust(cluster);
}

Status take_over_from_last_leader(state::Cluster& cluster, etcd::Epoch epoch) {
  Election& self = own_election();
  HELIUM_TRY(state::catch_up(self.dir, self.replica));  // The last leader cannot commit any more.
  HELIUM_TRY(cluster.refresh());
  HELIUM_TRY(follow_files(cluster));
  HELIUM_ASSIGN(const auto stored, unless_missing(state::stored_content(cluster.state(), state::kLastStartFile)));
  const uint64_t minimum = std::strtoull(stored.value_or("0").c_str(), nullptr, 10) + kSkippedStartNumbers;
  HELIUM_ASSIGN(const uint64_t start_number, auth::Keyring::next_start_number(state::keys_dir(cluster), minimum));
  HELIUM_ASSIGN(self.epoch_file, etcd::share_epoch(self.dir, epoch));
  return cluster.state().put({state::file_document(state::kLastStartFile, fmt::format("{}\n", start_number))});
}

class Follower {
 public:
  explicit Follower(state::Cluster cluster) : cluster_(std::move(cluster)) {}

  // The leader runs this too, because a commit with an unknown outcome may be only in etcd.
  [[noreturn]] void run() {
    for (bool was_working = true;;) {
      const Status done = follow_once();
      if (std::exchange(was_working, done.has_value()) && !done)
        log::info("could not read the state from etcd, retrying", {{"error", done.error()}});
      if (!done || own_election().has_won) std::this_thread::sleep_for(done ? kFollowInterval : kRetryInterval);
    }
  }

 private:
  Status follow_once() {
    // This comes first, because etcd may not respond until its member has the new CA. The next call repeats it.
    if (cluster_.refresh() && node::has_etcd_member(cluster_))
      (void)update_etcd_trust(cluster_,
                              node::etcd_daemon(cluster_, *cluster_.config.find_node(cluster_.config.own_node)));
    Election& self = own_election();
    const ElectionClock::time_point begin = ElectionClock::now();
    // If this process has started on a full disk, it has only a read-only copy.
    if (!self.replica.can_write()) HELIUM_TRY(self.replica.open(self.dir / "control.db", false));
    HELIUM_ASSIGN(const state::Revision revision, self.replica.revision());
    HELIUM_ASSIGN(const etcd::LogStatus status, etcd::read_status(client_));
    // catch_up() returns the error for a replica that is ahead of etcd.
    HELIUM_TRY(status.head.value_or(-1) < revision ? state::catch_up(self.dir, self.replica)
                                                   : state::catch_up_to(self.dir, self.replica, *status.head));
    self.current_at = self.majority_at = begin;
    HELIUM_TRY(cluster_.refresh());
    note_leader(status.leader);
    if (self.has_won) return {};
    HELIUM_ASSIGN(const state::RecordChanges files, self.replica.changes_since(files_revision_, {state::kFileKind}));
    if (files.is_complete || !files.written.empty()) HELIUM_TRY(follow_files(cluster_));
    files_revision_ = files.revision;
    // Only one helium_control runs in a directory, so a key with this node's id is that of a process that has exited.
    if (status.leader && status.leader->node == cluster_.config.own_node)
      return client_.revoke_lease(status.leader->lease);
    if (status.leader) {
      leader_seen_at_ = begin;
      last_leader_ = status.leader->node;
    } else if (should_campaign(begin - leader_seen_at_)) {
      return campaign();
    }
    etcd::wait_for_new_status(client_, status, kFollowInterval);
    return {};
  }

  bool should_campaign(ElectionClock::duration without_leader) const {
    const Election& self = own_election();
    if (!self.has_passed_disk_check || has_disk_timed_out()) return false;
    const bool is_unfit = should_avoid_leading(cluster_, cluster_.config.own_node) || self.slow_disk_checks > 0 ||
                          node::measure_disk(cluster_).is_full();
    if (is_unfit && without_leader <= kDrainingDelay) return false;
    return without_leader > kCutOffDelay || reaches_half_of_control_nodes();
  }

  // Counts this node too. The last leader is asked last, because it has probably failed.
  bool reaches_half_of_control_nodes() const {
    std::vector<state::NodeConfig> others = cluster_.config.nodes;
    std::erase_if(others, [&](const state::NodeConfig& each) {
      return each.id == cluster_.config.own_node || !each.has_role(state::NodeRole::kControl);
    });
    std::ranges::partition(others, [&](const state::NodeConfig& each) { return each.id != last_leader_; });
    size_t missing = others.size() / 2;
    for (const state::NodeConfig& each : others) {
      const HostPort address{each.host, cluster_.config.control.listen.http_port};
      if (missing > 0 && http::request(address, "GET", "/v1/status", "", kProbeTimeout)) --missing;
    }
    return missing == 0;
  }

  void note_leader(const std::optional<etcd::Leader>& leader) {
    const state::NodeConfig* const node = leader ? cluster_.config.find_node(leader->node) : nullptr;
    Election& self = own_election();
    const MutexLock lock(self.mutex);
    self.leader.reset();
    if (node != nullptr)
      self.leader = KnownLeader{node->id, {node->host, cluster_.config.control.listen.http_port}, leader->epoch};
  }

  Status campaign() {
    const Result<etcd::Epoch> epoch = acquire_lease(cluster_.config.own_node);
    if (!epoch) return epoch.error().code == ErrorCode::kExists ? Status() : fail(epoch.error());
    if (const Status taken = take_over_from_last_leader(cluster_, *epoch); !taken)
      stop_leading(taken.error().full_text());
    log::info("this node is now the leader", {{"epoch", *epoch}});
    own_election().has_won = true;
    return {};
  }

  state::Cluster cluster_;
  const etcd::Client client_{cluster_.dir(), kElectionRequestTimeout};
  state::Revision files_revision_ = 0;
  ElectionClock::time_point leader_seen_at_ = ElectionClock::now();
  std::optional<state::NodeId> last_leader_;
};

Status maintain_etcd(state::Cluster& cluster) {
  HELIUM_TRY(etcd::confirm_leadership(cluster.dir()));
  HELIUM_TRY(maintain_etcd_members(cluster));
  const etcd::Client client(cluster.dir());
  HELIUM_ASSIGN(const etcd::LogStatus status, etcd::read_status(client));
  if (status.head.value_or(0) < status.snapshot + kCommitsPerSnapshot) return {};
  HELIUM_ASSIGN(const state::RecordChanges all, cluster.state().records().load_all());
  return etcd::replace_snapshot(client, etcd::shared_epoch(cluster.dir()), all);
}

// Stopping the node of etcd's own leader would hold up all commits for an election, so a drain moves that role too.
Status leave_raft_leadership_if_unfit(state::Cluster& cluster) {
  // A full or slow disk also moves etcd's leadership, but only once, because the other disks may be no better.
  static bool had_bad_disk = false;
  const bool has_bad_disk = own_election().slow_disk_checks >= 2 || node::measure_disk(cluster).is_full();
  const bool has_become_bad = !std::exchange(had_bad_disk, has_bad_disk) && has_bad_disk;
  if (!has_become_bad) HELIUM_TRY(cluster.refresh());
  if (!has_become_bad && !should_avoid_leading(cluster, cluster.config.own_node)) return {};
  std::vector<state::NodeConfig> successors = cluster.config.nodes;
  std::erase_if(successors, [&](const state::NodeConfig& each) {
    return each.id == cluster.config.own_node || should_avoid_leading(cluster, each.id);
  });
  return hand_over_raft_leadership(cluster, successors);
}

Status start_election_threads() {
  HELIUM_ASSIGN(state::Cluster followed, state::Cluster::open());
  HELIUM_ASSIGN(state::Cluster maintained, state::Cluster::open());
  own_election().majority_at = own_election().disk_works_at = ElectionClock::now();
  own_election().is_running = true;
  HELIUM_TRY(start_detached(check_disk_repeatedly));
  HELIUM_TRY(start_detached([cluster = std::move(followed)]() mutable { Follower(std::move(cluster)).run(); }));
  HELIUM_ASSIGN(state::Cluster drained, state::Cluster::open());
  HELIUM_TRY(start_detached([cluster = std::move(drained)]() mutable {
    // A transfer that fails holds up commits, so it is not repeated soon.
    while (true) std::this_thread::sleep_for(leave_raft_leadership_if_unfit(cluster) ? 500ms : 10'000ms);
  }));
  return start_detached([cluster = std::move(maintained)]() mutable {
    for (bool was_working = true;; std::this_thread::sleep_for(1s)) {
      const Status done = own_election().has_won ? maintain_etcd(cluster) : Status();
      if (std::exchange(was_working, done.has_value()) && !done)
        log::info("the maintenance of etcd failed and will be retried", {{"error", done.error()}});
    }
  });
}

}  // namespace

Status start_election(const state::Cluster& cluster) {
  Election& self = own_election();
  self.dir = cluster.dir();
  if (!etcd::is_replica(self.dir)) return {};
  self.has_won = self.is_serving = false;
  HELIUM_TRY(self.replica.open(self.dir / "control.db", false));
  return start_election_threads();
}

bool has_won_election() { return own_election().has_won; }

void begin_serving_as_leader() { own_election().is_serving = true; }

void resign_leadership() {
  Election& self = own_election();
  if (self.lease == 0) return;
  self.is_serving = false;
  log::info("this node gives up the leadership");
  (void)etcd::Client(self.dir, kElectionRequestTimeout).revoke_lease(self.lease);  // Otherwise the lease expires.
}

bool should_avoid_leading(const state::Cluster& cluster, state::NodeId node) {
  const state::NodeConfig* const found = cluster.config.find_node(node);
  if (found == nullptr || found->status != state::NodeStatus::kActive) return true;
  // With two control nodes, the other one cannot lead during the stop either.
  return cluster.config.control_addresses().size() > 2 && is_node_stopping(cluster, node);
}

Status move_state_to_etcd(const state::Cluster& cluster) {
  static Mutex mutex;  // Serializes concurrent joins.
  const MutexLock lock(mutex);
  Election& self = own_election();
  if (self.is_running) return {};
  HELIUM_TRY(create_first_etcd_member(cluster));
  HELIUM_TRY(start_etcd(cluster, *cluster.config.find_node(cluster.config.own_node)));
  const ElectionClock::time_point deadline = ElectionClock::now() + 30s;
  while (self.lease == 0) {
    const Result<etcd::Epoch> epoch = acquire_lease(cluster.config.own_node);
    if (!epoch && ElectionClock::now() > deadline && etcd::uses_external_etcd(self.dir)) return fail(epoch.error());
    if (!epoch && ElectionClock::now() > deadline)
      return fail(ErrorCode::kInternal, "etcd did not start on the first node: " + epoch.error().message,
                  "Check etcd/etcd.log in that node's cluster directory.");
    if (!epoch) {
      std::this_thread::sleep_for(100ms);
      continue;
    }
    Result<Fd> file = etcd::share_epoch(self.dir, *epoch);
    if (!file || !self.replica.open(self.dir / "control.db", false)) stop_leading("it could not open its files");
    self.epoch_file = std::move(*file);
  }
  HELIUM_TRY(state::move_to_etcd(self.dir, self.replica));
  log::info("the state has moved to etcd");
  self.current_at = ElectionClock::now();
  if (const Status started = start_election_threads(); !started) stop_leading(started.error().full_text());
  return {};
}

std::optional<KnownLeader> known_leader() {
  Election& self = own_election();
  const MutexLock lock(self.mutex);
  return self.leader;
}

bool has_lost_majority() { return ElectionClock::now() > own_election().majority_at.load() + 5s; }

void refresh_replica() { (void)state::catch_up(own_election().dir, own_election().replica); }

bool is_leader() {
  const Election& self = own_election();
  return self.is_serving && (self.lease == 0 || ElectionClock::now() < self.lease_end.load());
}

bool has_current_state() {
  return !own_election().is_running || ElectionClock::now() < own_election().current_at.load() + 1s;
}

}  // namespace helium::election
