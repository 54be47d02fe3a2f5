// LeaderSimulation runs the real API handlers, engine, reconcilers, controller and control.db against SimulatedDaemons.
//
// The tasks of the work queue run one at a time, in a seeded order. Node 1 is the leader, and the others store and
// compute in three zones. A crash puts the cluster directory back to its content at that moment, and starts a new
// leader. Only one simulation may exist at a time, and one thread may use it. It needs an installed PostgreSQL.

#pragma once

#include <random>
#include "common/http/transport.h"
#include "control/sim/simulated_daemons.h"
#include "control/sim/simulated_system.h"
#include "control/store/cluster.h"

namespace helium::control {

class LeaderSimulation {
 public:
  enum class Bug {
    kNone,
    kFenceHasNoEffect,
    kEndHasNoEffect,
    kCommitIsNotDurable,
    kNoResume,
    kNoController,
    kRoutesAreNotSent,
    kCancelTakesNoEpoch,
    kCount
  };

  explicit LeaderSimulation(uint32_t seed, size_t node_count = 4, Bug bug = Bug::kNone);
  ~LeaderSimulation();

  // Sends the operator's request to /api/v2/`path`, and adds the field "status" to the response. It is 0 after a crash.
  nlohmann::json call(const std::string& method, const std::string& path,
                      const nlohmann::json& body = nlohmann::json::object());
  // Requests a wake as the proxy does, and returns true if it succeeds.
  bool wake(const std::string& endpoint_id);
  void run_for(Timeout duration);
  // Stores projects of ten branches and one sleeping endpoint directly, spread evenly over the nodes.
  void add_sleeping_projects(size_t count);
  state::ClusterConfig state();

  // Ends the faults, waits for the leader, and checks that the state, storage and the nodes agree. Returns the first
  // violation of the whole run, or an empty string.
  std::string finish();
  void expect(bool holds, const std::string& violation);
  size_t random_below(size_t bound) { return random_() % bound; }

  // Change these fields only between calls.
  SimulatedDaemons daemons;
  std::set<state::NodeId> cut_off;   // They cannot reach the leader, but their agents can still commit.
  std::set<state::NodeId> no_store;  // They cannot attach a tenant.
  bool reports_no_store = false;
  unsigned fault_percent = 0;  // Such a request is lost, loses its response, or arrives after its timeout.
  // The leader crashes when this reaches 0. Each commit of a tenant is a step, and so are the beginning and the end of
  // a request that changes something.
  int steps_until_crash = -1;
  uint64_t crashes = 0, fences = 0, requests = 0, transferred_bytes = 0;

 private:
  struct Leader;
  using Time = std::chrono::steady_clock::time_point;
  void create_cluster(size_t node_count);
  void start_leader();
  bool restart_if_crashed();
  void run_until(Timeout limit, const std::function<bool()>& is_done);
  void send_reports();
  void count_step();
  Result<http::Response> deliver(const HostPort& server, std::string_view method, const std::string& path,
                                 const std::string& body);
  Result<Lsn> elect(const TenantTimelineId& id, uint64_t start_number);
  void commit_on_all_primaries();
  std::string find_unsettled();

  const SimulatedSystem system_;
  const uint32_t seed_;
  const Bug bug_;
  std::mt19937 random_;
  std::filesystem::path dir_;
  const http::Transport transport_ = std::bind_front(&LeaderSimulation::deliver, this);
  Mutex mutex_;                                   // Serializes the requests that one task sends in parallel.
  std::map<HostPort, std::mt19937> link_random_;  // One for each daemon, so that their order does not matter.
  std::multimap<Time, std::function<void()>> late_requests_;
  std::optional<ShardMap> falsely_canceled_;  // The next report of the map, with kCancelTakesNoEpoch.
  bool has_crashed_ = false;
  std::unique_ptr<Leader> leader_;
};

}  // namespace helium::control
