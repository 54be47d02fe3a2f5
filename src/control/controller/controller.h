// Controller runs failure detection and placement in helium_control (docs/concepts/placement.md).
//
// A move that takes time is stored first and then runs on a thread of its
// own, so a restarted daemon continues it. Those threads may wait for a dead node for long and are never joined, so a
// Controller that has been started must live until the process exits. The public functions are thread safe.

#pragma once

#include <memory>
#include <stop_token>

#include "common/http/server.h"
#include "control/controller/compute_controller.h"
#include "control/controller/control_peers.h"
#include "control/controller/observation.h"
#include "control/controller/report.h"
#include "control/controller/restarts.h"
#include "control/controller/secondary_orders.h"
#include "control/core/operations/engine.h"
#include "control/placement/better_leader.h"
#include "control/placement/move_history.h"
#include "control/store/tenants/tenant_watch.h"

namespace helium::controller {

class Controller {
 public:
  Controller(control::Engine& engine, const nodes::NodeReports& reports, prometheus::Registry& registry)
      : engine_(engine),

        reports_(reports),
        metrics_(registry),
        computes_(engine, reports, metrics_),
        peers_(engine.queue()) {}

  // Starts to judge the nodes' reports. A follower calls it too, so that it knows their health when it becomes the
  // leader.
  void start_detection();
  // Starts all other tasks. Only the leader may call it.
  void start();
  // Returns the status at the last plan.
  placement::PlacementStatus status() const;
  // Returns true if this leader should hand over, because another control node may reach more nodes or has a better
  // disk.
  bool knows_better_leader() const;
  // Adds GET /v1/placement, which returns status(), the route for this node's opinions, and those of Restarts.
  void add_routes(http::Server& server);

 private:
  // The attempts to perform a stored move or a request.
  struct Job {
    placement::Move move;
    std::stop_source stop{};
    bool is_running = false;
    unsigned failed_attempts = 0;
    std::string error{};
    placement::Millis retry_at{}, began_at = monotonic_now();
  };
  using RequestKey = std::tuple<placement::Move::Kind, MoveKey, uint64_t, uint64_t>;
  // Gives one task the stored state, and what has changed since its previous run.
  struct StateReader {
    // Reads the records before it refreshes the cluster. If a record names a missing timeline, that timeline has
    // therefore been deleted.
    Status read(state::Cluster& cluster);

    std::shared_ptr<const Records> records;
    state::TenantScope changed_tenants;
    bool has_changed = false;  // True if a record or a tenant has changed.
    RecordsCache cache;
    state::TenantWatch watch;
  };
  // The inputs of a plan that had nothing to do. It applies until one of the inputs or the state changes.
  struct SettledPlan {
    placement::Policy policy;
    std::shared_ptr<const Survey> survey;
  };

  // The reconcilers. They are separate, so that a slow daemon delays neither detection nor planning.
  Status detect(state::Cluster& cluster);
  Status survey(state::Cluster& cluster);
  Status maintain(state::Cluster& cluster);
  Status plan_and_act(state::Cluster& cluster);

  placement::Detector detector() const;
  // Plans for all tenants and timelines, begins the moves, and sets view_, storage_status_ and settled_.
  Status place_storage(state::Cluster& cluster, const placement::ClusterView& daemons, const placement::Policy& policy,
                       const std::shared_ptr<const Survey>& survey) REQUIRES(jobs_mutex_);
  // `moves` is one move, or the failovers from one pageserver.
  Status commit(state::Cluster& cluster, const std::vector<placement::Move>& moves, const placement::Policy& policy)
      REQUIRES(jobs_mutex_);
  void run_stored_moves(const Records& records) REQUIRES(jobs_mutex_);
  void run_requests(const placement::Plan& plan, const std::shared_ptr<const Survey>& survey) REQUIRES(jobs_mutex_);
  void start_attempt(const std::shared_ptr<Job>& job, std::shared_ptr<const Survey> survey) REQUIRES(jobs_mutex_);
  void attempt(Job& job, const Survey& survey);

  control::Engine& engine_;

  const nodes::NodeReports& reports_;
  PlacementMetrics metrics_;
  ComputeController computes_;
  ControlPeers peers_;  // Only detect() uses it.
  Restarts restarts_{engine_, reports_};
  StateReader survey_state_, maintenance_state_, plan_state_;  // Each belongs to one task.
  Surveyor surveyor_;                                          // Only survey() uses it.
  SecondaryOrders secondary_orders_;                           // Only maintain() uses it.

  mutable Mutex mutex_;
  placement::Detector detector_ GUARDED_BY(mutex_);
  placement::BetterLeader better_leader_ GUARDED_BY(mutex_);
  bool is_unfit_to_lead_ GUARDED_BY(mutex_) = false;
  std::shared_ptr<const Survey> survey_ GUARDED_BY(mutex_) = std::make_shared<Survey>();
  placement::PlacementStatus status_ GUARDED_BY(mutex_);

  // Also protects the fields of each Job, and keeps a move from finishing while a plan is made. Take it before mutex_.
  Mutex jobs_mutex_;
  std::map<MoveKey, std::shared_ptr<Job>> stored_jobs_ GUARDED_BY(jobs_mutex_);
  std::map<RequestKey, std::shared_ptr<Job>> request_jobs_ GUARDED_BY(jobs_mutex_);
  placement::Millis failover_finished_at_ GUARDED_BY(jobs_mutex_){};
  placement::MoveHistory history_ GUARDED_BY(jobs_mutex_);
  std::shared_ptr<const placement::ClusterView> view_ GUARDED_BY(jobs_mutex_);
  placement::PlacementStatus storage_status_ GUARDED_BY(jobs_mutex_);
  std::optional<placement::Millis> loss_seen_at_ GUARDED_BY(jobs_mutex_);  // Set while plans replace a safekeeper.
  std::optional<SettledPlan> settled_ GUARDED_BY(jobs_mutex_);
};

}  // namespace helium::controller
