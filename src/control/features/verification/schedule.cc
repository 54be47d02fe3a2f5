#include "control/features/verification/schedule.h"

#include "common/base/log.h"
#include "common/state/work_lock.h"
#include "control/features/verification/drill.h"
#include "control/features/verification/drill_worker.h"
#include "control/features/verification/scrub.h"

namespace helium::verification {
namespace {

constexpr control::TaskKind kVerificationTask{"backup verification"};
// After a start or a failover, the store and the disks are busy with the work of clients.
constexpr std::chrono::seconds kDelayAfterStart{600};

// Records since when drills are scheduled, and returns true if one should start.
Result<bool> update_drill_schedule(const state::Cluster& cluster) {
  const Result<state::WorkLock> lock = state::WorkLock::acquire(cluster, kDrillLock, Timeout(0));
  if (!lock) return false;
  HELIUM_ASSIGN(backup::DrillRecord record, backup::load_drill_record(cluster));
  if (const bool is_scheduled = cluster.config.control.drill_seconds != 0 && !cluster.config.tenants.empty();
      is_scheduled != (record.scheduled_since != 0)) {
    record.scheduled_since = is_scheduled ? state::unix_millis() : 0;
    HELIUM_TRY(backup::store_record(cluster, record));
  }
  return backup::is_drill_due(cluster.config, record, state::unix_millis());
}

}  // namespace

void add_verification_reconciler(control::Engine& engine) {
  engine.add_reconciler(
      "backup verification", std::chrono::seconds(5),
      [&engine, started = std::chrono::steady_clock::now()](state::Cluster& cluster) -> Status {
        const auto is_past_start = [&](uint32_t interval_seconds) {
          return std::chrono::steady_clock::now() - started >=
                 std::min(kDelayAfterStart, std::chrono::seconds(interval_seconds));
        };
        const auto start = [&](const char* name, std::function<Status(state::Cluster&)> work) {
          engine.start_task(kVerificationTask, name, [name, work](state::Cluster& own) {
            // The stored results tell the operator about failures and overdue work.
            if (const Status done = work(own); !done && done.error().code != ErrorCode::kNotFound)
              log::info("the verification of the backup will be repeated", {{"work", name}, {"error", done.error()}});
          });
        };
        const state::ClusterConfig& config = cluster.config;
        HELIUM_ASSIGN(const backup::ScrubRecord scrub, backup::load_scrub_record(cluster));
        if (is_past_start(config.control.scrub_seconds) && backup::is_scrub_due(config, scrub, state::unix_millis()))
          start("scrub", continue_scheduled_scrub);
        HELIUM_ASSIGN(const bool is_drill_due, update_drill_schedule(cluster));
        if (is_past_start(config.control.drill_seconds) && is_drill_due)
          start("drill", [](state::Cluster& own) { return run_drill(own, {}); });
        return remove_abandoned_drill(cluster);
      });
}

}  // namespace helium::verification
