// World runs one schedule of the WAL service under faults, and holds the state shared by its participants.
//
// The seed decides everything: the number of safekeepers, how their disks tear writes, where the timeline starts (often
// just before the end of a segment or page), the record lengths, and the order of events. After `steps` events the
// faults stop, and the system must make progress: a new compute commits, all members and readers catch up, and an
// unfinished membership change completes.
// HELIUM_SIM_TRACE=1 prints the events to stderr.

#pragma once

#include <fmt/format.h>

#include <cstdio>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "common/base/testing/planted_bugs.h"
#include "safekeeper/sim/changer.h"
#include "safekeeper/sim/compute.h"
#include "safekeeper/sim/network.h"
#include "safekeeper/sim/node.h"
#include "safekeeper/sim/reader.h"
#include "safekeeper/sim/oracle.h"
#include "common/object_store/memory_store.h"

namespace helium::sim {

// Event counts, which can be summed over schedules.
struct Stats {
  uint64_t schedules = 0, events = 0, elections = 0, records = 0, commits = 0, records_read = 0;
  uint64_t crashes = 0, truncations = 0, catch_ups = 0, full_disks = 0, lost_disks = 0, damaged = 0;
  uint64_t lost_pages = 0, torn_pages = 0, lost_dir_entries = 0;
  uint64_t history_trims = 0;  // Times that the start of a term history was trimmed.
  uint64_t skips = 0;          // Times that a member skipped expired WAL.
  // Times that a reader received a term history that did not match its own yet, but differed only in uncommitted WAL.
  uint64_t lagging_histories = 0;
  uint64_t partitions = 0, changes_started = 0, changes_done = 0, changers_died = 0, fences = 0;
  void add(const Stats& other);
};
std::string to_string(const Stats& stats);

struct Outcome {
  std::optional<std::string> violation;
  bool stalled = false;  // True if the violation is a lack of progress.
  Stats stats;
  uint64_t fingerprint = 0;  // Equal for identical runs.
};

inline constexpr int kSteps = 2000;
inline constexpr size_t kMaxRunningComputes = 3;

// The kind of faults that a schedule focuses on. Three in eight seeds are kChanges and one in eight is kDisks. A seed's
// profile never changes.
enum class Profile {
  kGeneral,  // A mix of all faults.
  kChanges,  // Consecutive and concurrent membership changes, few members, and two-way network partitions.
  kDisks,  // Partitions that make logs diverge, kills, and power failures in truncations, always near a segment's end.
};
Profile profile_of(uint64_t seed);
// Seeds alternate in blocks of this size between schedules without and with authentication. With authentication, each
// compute's token allows a range of terms, and replaced computes forge messages with terms outside their range.
inline constexpr uint64_t kSeedsWithTokens = 1'000'000;

// Runs the schedule of `seed` with `steps` events, and with `bug` enabled.
Outcome run(uint64_t seed, Bug bug = Bug::kNone, int steps = kSteps);

// A granted vote, with the voter's log for the checkers.
struct Vote {
  uint64_t log_term = 0;
  Bytes log;
};

class World {
 public:
  static constexpr const char* kDatadir = "/data";
  static constexpr int kPgVersion = 15;
  static constexpr uint64_t kSystemId = 7'000'000'000'000'000'001;
  static TenantTimelineId timeline_id();
  static Lsn start_of(const World& world) { return world.start_; }

  explicit World(uint64_t seed);
  ~World();
  Outcome run(int steps);

  // -- for the simulated participants ---------------------------------------------------------------------------------
  Node* node(uint64_t id);  // Null if there is no such node.
  Node& any_node();
  Compute* compute(Address address);  // Null if that compute is gone.
  Changer* changer(Address address);
  safekeeper::ControlFile initial_control(uint64_t node) const;
  bool has_tokens() const { return has_tokens_; }
  // Returns the terms that the compute's token allows it to use.
  wire::TermRange terms_of(Address compute) const;
  // Returns true if some compute's token covers `term`.
  bool is_term_issued(uint64_t term) const { return term < terms_of(computes_.back()->address()).end; }
  bool has_faults() const { return !faults_stopped_; }
  bool is_slow(uint64_t node) const { return !faults_stopped_ && slow_node_ == node; }
  // May schedule a crash among the next operations of a disk that is about to truncate WAL.
  void inject_fault_into_truncation(SimDisk& disk);
  void record_vote(uint64_t node, const wire::VoteRequest& request, uint64_t log_term, Bytes log);
  // Returns the lowest durable LSN of all readers, which the safekeepers receive as the pageserver's
  // remote_consistent_lsn.
  Lsn min_reader_durable_lsn() const;
  const Vote* vote_of(uint64_t node, uint64_t term, const ProposerId& proposer) const;  // Null if there is none.

  template <typename... Args>
  void trace(fmt::format_string<Args...> format, Args&&... args) {
    if (tracing_) std::fprintf(stderr, "%6d %s\n", step_, fmt::format(format, std::forward<Args>(args)...).c_str());
  }

  Random random;
  ManualTime time;
  Network network;
  const wire::Membership* newest_membership() const;  // Null if no node has reported one yet.
  // Returns the number of WAL bytes to send in one append.
  uint64_t send_size() { return faults_stopped_ ? wire::kMaxAppendBytes : random.between(1, max_send_bytes); }
  uint64_t max_record_bytes = 0;  // Maximum size of a long record.

 private:
  Lsn choose_start();
  const Profile profile_;
  const bool has_expiry_;
  const bool has_tokens_;

 public:
  const Lsn start_;
  Oracle oracle;
  Stats stats;
  std::shared_ptr<MemoryStore> store;  // If null, WAL never expires.

 private:
  void create_timeline();
  void new_compute();
  Compute& newest_compute() { return *computes_.back(); }
  Compute& any_live_compute();
  void run_event();
  void deliver_one();
  void inject_fault();
  void crash_a_node();
  void cut_links();
  bool can_lose(const Node& victim) const;
  void add_changer(walclient::MembershipChange::Config config);
  void start_change();
  bool has_member_blocked_by_promise(const wire::Membership& newest) const;
  void resume_change();
  void drop_changer(Changer* changer);
  Changer* live_changer();  // A random running changer, or null.
  void partition_network();
  // -- scripted sequences of faults, defined in scenarios.cc
  void hold_links_between(Address one, Address other);
  void begin_scenario();
  void continue_scenario();
  void exchange_messages(Compute& compute, const std::set<uint64_t>& nodes);
  void expire_wal();
  void run_lagging_member_scenario();
  void kill_then_cut_power(Node& node);
  void stop_faults();
  Compute& active_compute(int round);
  void check_progress();
  void check_peer_catch_up();
  void check_abandoned_vote();
  // -- the control plane's fence, defined in fence.cc
  void check_fence();
  bool run_fence(Compute& old, Compute& fence, const std::vector<Node*>& members);
  void exchange_with_some(Compute& compute, const std::vector<Node*>& members);
  bool have_all_reached(Lsn target);
  void collect_disk_stats();

  const bool tracing_;
  int step_ = 0;
  bool faults_stopped_ = false;
  size_t member_count_ = 3;
  uint64_t power_cut_one_in_ = 0;
  bool has_damage_ = false, has_full_disks_ = false, has_changes_ = false, has_kills_ = false;
  bool has_few_faults_ = false;  // Random faults are rare, and most come from scenarios.cc.
  uint64_t max_send_bytes = 0;
  uint64_t slow_node_ = 0;
  // scenario_stage_ is 0 if no partition scenario runs, 1 during its membership change, and 2 after that change.
  int scenario_stage_ = 0, scenario_end_step_ = 0;
  Address scenario_compute_ = 0;  // The compute that ran when the scenario began.
  // The two sides of a partition scenario: the members that only the new compute can reach, and the members that only
  // the older computes can reach.
  std::set<uint64_t> new_compute_side_, old_compute_side_;
  std::map<uint64_t, std::unique_ptr<Node>> nodes_;
  std::deque<std::unique_ptr<Compute>> computes_;  // Only the last kMaxRunningComputes are running.
  std::deque<std::unique_ptr<Changer>> changers_;
  std::vector<Changer*> live_changers_;
  bool stalled_ = false;
  Address same_start_as_previous_ = 0;  // For a planted bug: the compute that gets no start number of its own.
  std::deque<std::unique_ptr<Reader>> readers_;
  std::map<std::tuple<uint64_t, uint64_t, ProposerId>, Vote> votes_;
};

}  // namespace helium::sim
