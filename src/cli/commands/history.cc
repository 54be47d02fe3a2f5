// Implements the commands for history and disk space: `tenant config`, `gc` and `compact`; `timeline lsn-at`, `size`
// and `evict`; `fsck`; and `layer dump`.

#include "common/base/quantity.h"
#include "cli/commands/commands.h"
#include "cli/text.h"
#include "control/state/notice.h"
#include "common/base/output.h"
#include "control/clients/pageserver_call.h"
#include "control/clients/timelines.h"

namespace helium::cli {
namespace {

using nlohmann::json;

// Calls `act` for the named branch or, without a name, for all fully created branches, ancestors first.
Status for_branches(const BranchName& which,
                    const std::function<Status(const ClusterConfig&, const TenantTimelineId&, const TimelineConfig&)>& act) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const TenantConfig* tenant, find_tenant(cluster.config, which.tenant_id));
  if (!which.name.empty()) HELIUM_TRY(find_branch(*tenant, which.name));
  HELIUM_TRY(check_pageserver(cluster.config, tenant->id));
  Status first;
  for (const TimelineConfig& timeline : tenant->timelines) {
    if (which.name.empty() ? !timeline.creation : timeline.branch_name == which.name)
      keep_first(first, act(cluster.config, {tenant->id, timeline.id}, timeline));
  }
  return first;
}

// Flushes all acknowledged WAL of the branch into layer files. Returns the resulting disk_consistent_lsn.
Result<Lsn> flush_branch(const ClusterConfig& config, const TenantTimelineId& id, const TimelineConfig& timeline) {
  HELIUM_TRY(wait_until_current(config, id.tenant, timeline));
  const Notice notice(fmt::format("the pageserver to write the layers of branch '{}'", timeline.branch_name));
  HELIUM_ASSIGN(const json flushed, call_pageserver(config, "PUT", timeline_path(id) + "/checkpoint"));
  return lsn_field(flushed, "disk_consistent_lsn");
}

Result<json> stored_wal(const ClusterConfig& config, const TenantTimelineId& id) {
  return call_pageserver(config, "GET", timeline_path(id) + "/wal", nullptr, std::chrono::seconds(20));
}

Status tidy_branch(const ClusterConfig& config, const TenantTimelineId& id, const TimelineConfig& timeline, Tidy tidy) {
  HELIUM_ASSIGN(const Lsn flushed, flush_branch(config, id, timeline));
  HELIUM_ASSIGN(const json before, call_pageserver(config, "GET", timeline_path(id) + "/size"));
  const json wal_before = tidy == Tidy::kGc ? stored_wal(config, id).value_or(json()) : json();
  HELIUM_ASSIGN(const json window, tidy == Tidy::kGc ? call_pageserver(config, "PUT", timeline_path(id) + "/gc") : before);
  HELIUM_ASSIGN(const Lsn oldest, lsn_field(window, "oldest_lsn"));
  const std::string order =
      tidy == Tidy::kGc ? "" : (tidy == Tidy::kImages ? "?images_upto_lsn=" : "?upto_lsn=") + to_string(flushed);
  while (true) {
    HELIUM_ASSIGN(const json now, call_pageserver(config, "PUT", timeline_path(id) + "/compact" + order, nullptr, kBulkTimeout));
    const std::string size = format_size(number_field(now, "physical_bytes"));
    if (now.contains("done") && now["done"] == false) {
      tell("branch '{}': {} of layers ...", timeline.branch_name, size);
      continue;
    }
    say("branch '{}': {} of layers (previously {}); its history begins at {}", timeline.branch_name, size,
        format_size(number_field(before, "physical_bytes")), to_string(oldest));
    break;
  }
  if (const uint64_t had_bytes = number_field(wal_before, "wal_bytes"); had_bytes > 0) {
    HELIUM_ASSIGN(const json wal, stored_wal(config, id));
    say("branch '{}': {} of WAL (previously {})", timeline.branch_name, format_size(number_field(wal, "wal_bytes")), format_size(had_bytes));
  }
  return {};
}

}  // namespace

Status configure_tenant(const TenantConfigOptions& options) {
  json changes = json::object();
  if (options.pitr_interval) {
    HELIUM_ASSIGN(changes["pitr_interval_seconds"], parse_duration(*options.pitr_interval));
  }
  if (options.pitr_max_size) {
    HELIUM_ASSIGN(changes["pitr_max_bytes"], parse_size(*options.pitr_max_size));
  }
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const TenantConfig* tenant, find_tenant(cluster.config, options.tenant_id));
  const std::string path = tenant_path(tenant->id) + "/config";
  HELIUM_ASSIGN(const json now, changes.empty() ? call_pageserver(cluster.config, "GET", path)
                                                : call_pageserver(cluster.config, "PUT", path, changes));
  const uint64_t max_bytes = number_field(now, "pitr_max_bytes");
  if (options.as_json) say("{}", now.dump(2));
  else
    say("pitr-interval  {}\npitr-max-size  {}", format_duration(number_field(now, "pitr_interval_seconds")),
        max_bytes == 0 ? "no limit" : format_size(max_bytes));
  return {};
}

Status tidy_tenant(const BranchName& which, Tidy tidy) {
  return for_branches(
      which, [&](const auto& config, const auto& id, const auto& timeline) { return tidy_branch(config, id, timeline, tidy); });
}

Status show_lsn_at(const BranchName& which, const std::string& time) {
  return for_branches(which,
                      [&](const ClusterConfig& config, const TenantTimelineId& id, const TimelineConfig& timeline) -> Status {
                        HELIUM_ASSIGN(const BranchPoint point, choose_branch_point(config, id.tenant, timeline, {.time = time}));
                        say("{}", to_string(point.lsn));
                        return {};
                      });
}

Status show_sizes(const BranchName& which, bool as_json) {
  json list = json::array();
  std::vector<std::vector<std::string>> rows;
  // After one failure, stop requesting WAL sizes, so an unreachable object store times out only once.
  Result<json> wal = json::object();
  Status done =
      for_branches(which, [&](const ClusterConfig& config, const TenantTimelineId& id, const TimelineConfig& timeline) -> Status {
        HELIUM_ASSIGN(json size, call_pageserver(config, "GET", timeline_path(id) + "/size"));
        HELIUM_ASSIGN(const Lsn oldest, lsn_field(size, "oldest_lsn"));
        std::vector<std::string>& row = rows.emplace_back(1, timeline.branch_name);
        for (const char* name : {"logical_bytes", "physical_bytes", "history_bytes", "resident_bytes"})
          row.push_back(format_size(number_field(size, name)));
        if (size.value("is_archived", false)) row[0] += " (archived)";
        row.push_back(to_string(oldest));
        if (wal) wal = stored_wal(config, id);
        if (wal && wal->is_object()) size.update(*wal);
        row.push_back(wal ? format_size(number_field(size, "wal_bytes")) : "?");
        row.push_back(size["wal_held_by"].is_string() ? size["wal_held_by"].get<std::string>() : "?");
        size["branch_name"] = timeline.branch_name;
        size["timeline_id"] = to_string(id.timeline);
        list.push_back(std::move(size));
        return {};
      });
  if (!done && rows.empty()) return done;
  if (!wal) tell("could not determine how much WAL is retained: {}", wal.error().full_text());
  if (as_json) say("{}", list.dump(2));
  else fmt::print("{}", format_table({"BRANCH", "LOGICAL", "PHYSICAL", "HISTORY", "ON DISK", "OLDEST LSN", "WAL", "HELD BY"}, rows));
  return done;
}

Status evict_timeline(const BranchName& which) {
  return for_branches(
      which, [&](const ClusterConfig& config, const TenantTimelineId& id, const TimelineConfig& timeline) -> Status {
        const Notice notice("all layers to be uploaded to the object store");
        HELIUM_TRY(call_pageserver(config, "PUT", timeline_path(id) + "/evict", nullptr, kBulkTimeout));
        say("evicted the layers of branch '{}' from the pageserver's disk; they are downloaded again when they are "
            "read", timeline.branch_name);
        return {};
      });
}

Status fsck_tenant(const std::string& tenant_id) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const TenantConfig* tenant, find_tenant(cluster.config, tenant_id));
  const auto store = cluster.object_store();
  if (!store)
    return fail(ErrorCode::kInvalid,
                "this cluster has no object store",
                "Run 'helium layer dump FILE...' to check the files on the pageserver's disk.");
  std::vector<std::string> arguments{"--datadir", cluster.pageserver_files(tenant->pageserver).folder.string(), "--fsck",
                                     to_string(tenant->id)};
  append_arguments(*store, arguments);
  return become_sibling("pageserver", std::move(arguments));
}

Status dump_layers(std::vector<std::string> files, bool with_entries) {
  if (with_entries) files.emplace_back("--entries");
  return become_sibling("layer_dump", std::move(files));
}

}  // namespace helium::cli
