#include "node/supervisor/marker_watch.h"

#include <csignal>

#include "common/base/log.h"
#include "common/io/entry_names.h"
#include "common/object_store/marker.h"
#include "common/state/work_lock.h"
#include "node/daemons/daemons.h"
#include "node/daemons/front.h"
#include "node/daemons/node_marker.h"
#include "node/daemons/node_orders.h"
#include "node/endpoints/frozen_records.h"
#include "node/supervisor/supervisor.h"

namespace helium::supervisor {
namespace {

Status stop_fenced_node(const state::ClusterDir& cluster) {
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
  std::vector<node::Daemon> daemons = configured_daemons(cluster);
  std::erase_if(daemons, [](const auto& each) { return each.id == node::kNodeAgentId || !node::find_daemon(each); });
  const Status stopped = node::stop_daemons(daemons, node::StopMode::kImmediate);
  for (const std::string& name : entry_names(cluster.endpoints_dir())) node::signal_agent(cluster, name, SIGINT);
  return stopped;
}

// This has its own thread, because a request to the source of the move may hang.
PeriodicTask start_move_heartbeat(const state::ClusterDir& cluster) {
  return PeriodicTask(
      std::chrono::seconds(2), PeriodicTask::FirstRun::kImmediately,
      [own = std::make_shared<state::ClusterDir>(cluster)] {
        if (own->refresh() && own->config.store_move && node::check_not_removed(*own) && node::check_not_fenced(*own))
          (void)node::put_heartbeat_in_move_target(*own);  // The next run repeats it.
      });
}

class MarkerWatch {
 public:
  MarkerWatch(state::ClusterDir cluster, StoreContact& contact) : cluster_(std::move(cluster)), contact_(contact) {}

  void tick() {
    const auto now = std::chrono::steady_clock::now();
    if (now < retry_at_ || !cluster_.refresh()) return;
    if (!node::check_not_removed(cluster_)) return;  // A restore must not adopt it.
    contact_.on_request();
    const Status renewed = renew();
    if (renewed || renewed.error().code == ErrorCode::kFenced || renewed.error().code == ErrorCode::kNoSpace)
      contact_.on_response();
    else
      check_at_ = {};
    if (!renewed) retry_at_ = now + std::chrono::seconds(2);
    const Status allowed = node::record_marker_outcome(cluster_, renewed);
    if (std::exchange(was_allowed_, allowed.has_value()) && !allowed)
      log::error("stopping the daemons of this node", {{"error", allowed.error()}});
    if (!allowed) (void)stop_fenced_node(cluster_);  // The next call repeats it.
  }

 private:
  Status renew() {
    if (!marker_) {
      HELIUM_ASSIGN(marker_, node::open_marker(cluster_));
    }
    // renew_if_due() succeeds without a request if a local record is recent, even if that record was never accepted.
    HELIUM_TRY(marker_->renew_if_due());
    const auto now = std::chrono::steady_clock::now();
    if (now < check_at_ && node::check_not_fenced(cluster_)) return {};
    check_at_ = now + std::chrono::seconds(5);
    return marker_->check();
  }

  state::ClusterDir cluster_;
  StoreContact& contact_;
  std::shared_ptr<Marker> marker_;
  std::chrono::steady_clock::time_point retry_at_, check_at_;
  bool was_allowed_ = true;
  PeriodicTask move_heartbeat_ = start_move_heartbeat(cluster_);
};

}  // namespace

void StoreContact::on_request() {
  const MutexLock lock(mutex_);
  waiting_since_ = waiting_since_.value_or(Clock::now());
}

void StoreContact::on_response() {
  const MutexLock lock(mutex_);
  if (!working_since_ || Clock::now() - *waiting_since_ > std::chrono::seconds(2)) working_since_ = Clock::now();
  waiting_since_.reset();
}

void StoreContact::describe(node::NodeReport& report) const {
  const auto seconds_since = [](std::optional<Clock::time_point> time) {
    return time ? static_cast<uint32_t>((Clock::now() - *time) / std::chrono::seconds(1)) : 0;
  };
  const MutexLock lock(mutex_);
  report.store_silent_seconds = seconds_since(waiting_since_);
  report.store_working_seconds = report.store_silent_seconds > 1 ? 0 : seconds_since(working_since_);
}

PeriodicTask start_marker_watch(state::ClusterDir cluster, StoreContact& contact) {
  if (!cluster.config.has_network()) return PeriodicTask();  // Its storage daemons check the only marker.
  return PeriodicTask(std::chrono::milliseconds(500), PeriodicTask::FirstRun::kImmediately,
                      [watch = std::make_shared<MarkerWatch>(std::move(cluster), contact)] { watch->tick(); });
}

}  // namespace helium::supervisor
