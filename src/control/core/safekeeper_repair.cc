#include "control/core/safekeeper_repair.h"

#include <cstdlib>
#include <set>
#include <utility>

#include "common/base/log.h"
#include "common/base/text/fields.h"
#include "control/clients/lost_safekeeper.h"
#include "control/core/safekeeper_change.h"
#include "control/store/documents.h"

namespace helium::control {
namespace {

constexpr const char* kRepairKind = "safekeeper_repair";
constexpr const char* kRepairId = "latest";
// The two safekeepers of a replacement are left alone for this long. A disk that keeps losing data would otherwise make
// the control plane create safekeepers without end, and an aborted replacement would begin again at once.
constexpr state::UnixMillis kRepairIntervalMs = 10 * 60 * 1000;

// The latest automatic replacement.
struct Repair {
  uint64_t old_id = 0, new_id = 0;
  state::UnixMillis started_at = 0;
};
HELIUM_REQUIRED_FIELDS(Repair, old_id, new_id, started_at)

// A replacement ends by retiring the old safekeeper, or the new one if the operator aborts it.
bool is_unfinished(const state::ClusterConfig& config, const Repair& repair) {
  const auto is_retired = [&](uint64_t id) {
    const state::SafekeeperConfig* safekeeper = config.find_safekeeper(id);
    return safekeeper != nullptr && safekeeper->role == state::SafekeeperRole::kRetired;
  };
  return config.find_safekeeper(repair.old_id) != nullptr && !is_retired(repair.old_id) && !is_retired(repair.new_id);
}

// Returns a spare safekeeper that no branch uses, or else the next unused id.
uint64_t choose_replacement(const state::ClusterConfig& config) {
  std::set<uint64_t> members;
  for (const state::TenantConfig& tenant : config.tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines)
      members.insert(timeline.members.begin(), timeline.members.end());
  }
  uint64_t highest = 0;
  for (const state::SafekeeperConfig& each : config.safekeepers) {
    if (each.role == state::SafekeeperRole::kSpare && !members.contains(each.id)) return each.id;
    highest = std::max(highest, each.id);
  }
  return highest + 1;
}

Status run_repair(state::Cluster& cluster, Repair repair) {
  if (repair.new_id == 0) {
    HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
      // A safekeeper stops being active when the operator begins to replace it.
      const state::SafekeeperConfig* old = config.find_safekeeper(repair.old_id);
      if (old == nullptr || old->role != state::SafekeeperRole::kActive) return {};
      repair.new_id = choose_replacement(config);
      cluster.stage({kRepairKind, kRepairId, "", json_text(repair)});
      return {};
    }));
    if (repair.new_id == 0) return {};
    log::warn("a safekeeper has lost WAL and is being replaced", {{"old", repair.old_id}, {"new", repair.new_id}});
  }
  return replace_safekeeper(cluster, {.old_id = repair.old_id, .new_id = repair.new_id});
}

}  // namespace

void SafekeeperRepair::observe(const state::Cluster& cluster, const clients::StorageHealth& storage) {
  if (cluster.config.has_network()) return;  // The placement controller replaces members then.
  const std::optional<uint64_t> lost = clients::find_replaceable_safekeeper(storage);
  const bool is_confirmed = std::exchange(suspect_, lost) == lost && lost;
  if (is_working_ || !cluster.config.control.replaces_safekeepers) return;
  Result<Repair> repair = load_document<Repair>(cluster, kRepairKind, kRepairId);
  if (!repair) return;
  if (!is_unfinished(cluster.config, *repair)) {
    const state::UnixMillis now = state::unix_millis();
    const bool is_repeated = lost == repair->old_id || lost == repair->new_id;
    if (!is_confirmed || (is_repeated && std::abs(now - repair->started_at) < kRepairIntervalMs)) return;
    repair = Repair{.old_id = *lost, .started_at = now};
  }
  is_working_ = true;
  engine_.queue().submit({"safekeeper repair"}, "", [this, repair = *repair] {
    const auto borrowed = engine_.borrow_cluster();
    if (const Status done = borrowed ? run_repair(**borrowed, repair) : fail(borrowed.error()); !done)
      log::warn("could not replace a safekeeper yet", {{"old", repair.old_id}, {"error", done.error()}});
    is_working_ = false;
  });
}

}  // namespace helium::control
