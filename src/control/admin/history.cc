// Implements the commands for history and disk space: `tenant config`, `gc` and `compact`; `timeline lsn-at`, `size`
// and `evict`.

#include "common/base/output.h"
#include "common/base/quantity.h"
#include "common/state/notice.h"
#include "common/state/table.h"
#include "control/admin/commands.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/core/hidden_snapshots.h"
#include "control/core/branch_rules.h"

namespace helium::admin {
namespace {

// Returns true if the purge of a timeline has begun by now.
bool is_purged(state::Cluster& cluster, const TenantTimelineId& id) {
  if (!cluster.refresh()) return false;
  const state::TimelineConfig* timeline = cluster.config.find_timeline(id);
  return timeline == nullptr || timeline->branch.is_purging;
}

// Calls `action` for the named branch or, without a name, for all fully created branches, ancestors first. In that case
// it ignores the error of a branch that is purged meanwhile.
Status for_each_branch(state::Cluster& cluster, const BranchSelector& selector,
                       const std::function<Status(const TenantTimelineId&, const state::TimelineConfig&)>& action) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, selector.tenant_id));
  if (!selector.name.empty()) HELIUM_TRY(clients::find_branch(*tenant, selector.name));
  HELIUM_TRY(clients::check_pageserver(cluster.config, tenant->id));
  Status first_error;
  const state::TenantConfig project = *tenant;  // is_purged() reloads the original.
  for (const state::TimelineConfig& timeline : project.timelines) {
    HELIUM_TRY(state::check_not_interrupted());
    if (control::is_hidden_snapshot(timeline.branch)) continue;
    if (selector.name.empty() ? timeline.creation.has_value() : timeline.branch_name != selector.name) continue;
    const TenantTimelineId id{project.id, timeline.id};
    const Status done = action(id, timeline);
    if (!done && !(selector.name.empty() && is_purged(cluster, id))) keep_first_error(first_error, done);
  }
  return first_error;
}

// Flushes all acknowledged WAL of the branch into layer files. Returns the resulting disk_consistent_lsn.
Result<Lsn> flush_branch(const state::ClusterConfig& config, const TenantTimelineId& id,
                         const state::TimelineConfig& timeline) {
  HELIUM_TRY(clients::wait_until_current(config, id.tenant, timeline));
  const state::WaitNotice notice(
      fmt::format("the pageserver to write the layers of branch '{}'", timeline.branch_name));
  HELIUM_ASSIGN(const json flushed,
                clients::call_pageserver(config, "PUT", clients::timeline_path(id) + "/checkpoint"));
  return clients::lsn_field(flushed, "disk_consistent_lsn");
}

Result<json> stored_wal(const state::ClusterConfig& config, const TenantTimelineId& id) {
  return clients::call_pageserver(config, "GET", clients::timeline_path(id) + "/wal", nullptr,
                                  std::chrono::seconds(20));
}

Status run_branch_maintenance(const state::ClusterConfig& config, const TenantTimelineId& id,
                              const state::TimelineConfig& timeline, MaintenanceKind kind) {
  HELIUM_ASSIGN(const Lsn flushed, flush_branch(config, id, timeline));
  HELIUM_ASSIGN(const json before, clients::call_pageserver(config, "GET", clients::timeline_path(id) + "/size"));
  const json wal_before = kind == MaintenanceKind::kGc ? stored_wal(config, id).value_or(json()) : json();
  HELIUM_ASSIGN(const json gc_result, kind == MaintenanceKind::kGc
                                          ? clients::call_pageserver(config, "PUT", clients::timeline_path(id) + "/gc")
                                          : before);
  HELIUM_ASSIGN(const Lsn oldest, clients::lsn_field(gc_result, "oldest_lsn"));
  const std::string query =
      kind == MaintenanceKind::kGc
          ? ""
          : (kind == MaintenanceKind::kImages ? "?images_upto_lsn=" : "?upto_lsn=") + to_string(flushed);
  while (true) {
    HELIUM_TRY(state::check_not_interrupted());
    HELIUM_ASSIGN(const json response,
                  clients::call_pageserver(config, "PUT", clients::timeline_path(id) + "/compact" + query, nullptr,
                                           clients::kBulkTimeout));
    const std::string size = format_size(clients::number_field(response, "physical_bytes"));
    if (response.contains("done") && response["done"] == false) {
      print_progress("branch '{}': {} of layers ...", timeline.branch_name, size);
      continue;
    }
    print_line("branch '{}': {} of layers (previously {}); its history begins at {}", timeline.branch_name, size,
               format_size(clients::number_field(before, "physical_bytes")), to_string(oldest));
    break;
  }
  if (const uint64_t wal_bytes_before = clients::number_field(wal_before, "wal_bytes"); wal_bytes_before > 0) {
    HELIUM_ASSIGN(const json wal, stored_wal(config, id));
    print_line("branch '{}': {} of WAL (previously {})", timeline.branch_name,
               format_size(clients::number_field(wal, "wal_bytes")), format_size(wal_bytes_before));
  }
  return {};
}

}  // namespace

Status configure_tenant(state::Cluster& cluster, const TenantConfigOptions& options) {
  json changes = json::object();
  if (options.pitr_interval) {
    HELIUM_ASSIGN(changes["pitr_interval_seconds"], parse_duration(*options.pitr_interval));
  }
  if (options.pitr_max_size) {
    HELIUM_ASSIGN(changes["pitr_max_bytes"], parse_size(*options.pitr_max_size));
  }
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, options.tenant_id));
  const std::string path = clients::tenant_path(tenant->id) + "/config";
  HELIUM_ASSIGN(const json response, changes.empty() ? clients::call_pageserver(cluster.config, "GET", path)
                                                     : clients::call_pageserver(cluster.config, "PUT", path, changes));
  const uint64_t max_bytes = clients::number_field(response, "pitr_max_bytes");
  if (options.as_json) return state::print_json(response);
  print_line("pitr-interval  {}\npitr-max-size  {}",
             format_duration(clients::number_field(response, "pitr_interval_seconds")),
             max_bytes == 0 ? "no limit" : format_size(max_bytes));
  return {};
}

Status run_tenant_maintenance(state::Cluster& cluster, const BranchSelector& selector, MaintenanceKind kind) {
  return for_each_branch(cluster, selector, [&](const auto& id, const auto& timeline) {
    return run_branch_maintenance(cluster.config, id, timeline, kind);
  });
}

Status show_lsn_at(state::Cluster& cluster, const BranchSelector& selector, const std::string& time) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, selector.tenant_id));
  const BranchSelector one{selector.tenant_id, control::branch_name_or_default(*tenant, selector.name)};
  return for_each_branch(cluster, one, [&](const auto& id, const auto& timeline) -> Status {
    HELIUM_ASSIGN(const clients::BranchPoint point,
                  clients::choose_branch_point(cluster.config, id.tenant, timeline, {.time = time}));
    print_line("{}", to_string(point.lsn));
    return {};
  });
}

Status show_sizes(state::Cluster& cluster, const BranchSelector& selector, bool as_json) {
  json list = json::array();
  // After one failure, stop requesting WAL sizes, so an unreachable object store times out only once.
  Result<json> wal = json::object();
  Status done = for_each_branch(cluster, selector, [&](const auto& id, const auto& timeline) -> Status {
    HELIUM_ASSIGN(json size, clients::call_pageserver(cluster.config, "GET", clients::timeline_path(id) + "/size"));
    HELIUM_TRY(clients::lsn_field(size, "oldest_lsn"));
    if (wal) wal = stored_wal(cluster.config, id);
    if (wal && wal->is_object()) size.update(*wal);
    size.emplace("wal_held_by", nullptr);
    size["branch_name"] = timeline.branch_name;
    size["timeline_id"] = to_string(id.timeline);
    list.push_back(std::move(size));
    return {};
  });
  if (!done && list.empty()) return done;
  if (!wal) print_progress("could not determine how much WAL is retained: {}", wal.error().full_text());
  const auto name = [](const json& each) {
    return each.value("branch_name", "") + (each.value("is_archived", false) ? " (archived)" : "");
  };
  const auto size = [](const json& bytes) { return bytes.is_number() ? format_size(bytes) : "?"; };
  const auto holder = [](const json& text) { return text.is_string() ? text.get<std::string>() : "?"; };
  const state::Columns columns{{"BRANCH", name},
                               {"LOGICAL", "logical_bytes", size},
                               {"PHYSICAL", "physical_bytes", size},
                               {"HISTORY", "history_bytes", size},
                               {"ON DISK", "resident_bytes", size},
                               {"OLDEST LSN", "oldest_lsn"},
                               {"WAL", "wal_bytes", size},
                               {"HELD BY", "wal_held_by", holder}};
  HELIUM_TRY(state::print_list(list, as_json, columns));
  return done;
}

Status evict_timeline(state::Cluster& cluster, const BranchSelector& selector) {
  return for_each_branch(cluster, selector, [&](const auto& id, const auto& timeline) -> Status {
    const state::WaitNotice notice("all layers to be uploaded to the object store");
    HELIUM_TRY(clients::call_pageserver(cluster.config, "PUT", clients::timeline_path(id) + "/evict", nullptr,
                                        clients::kBulkTimeout));
    print_line("evicted the layers of branch '{}' from the pageserver's disk; they are downloaded again when they are "
               "read",
               timeline.branch_name);
    return {};
  });
}

}  // namespace helium::admin
