// Implements `safekeeper start`, `stop`, `add`, `replace`, `list`, `status`, `dump` and `verify`.

#include <fmt/format.h>

#include "cli/offline/commands/commands.h"
#include "common/base/output.h"
#include "common/state/table.h"
#include "common/state/work_lock.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/store/keys.h"
#include "node/daemons/daemons.h"
#include "node/daemons/node_marker.h"

namespace helium::cli {
namespace {

struct SafekeeperOptions {
  uint64_t id = 1;
  std::string tenant_id;  // The tenant, if `timeline` is a branch name. Empty for the default tenant.
  std::string timeline;   // A timeline id or a branch name. Empty for all timelines.
  bool as_json = false;
};

state::Column lsn_column(const char* title, const char* field) {
  return {title, field, [](const json& lsn) { return lsn == "0/0" ? "-" : state::cell_text(lsn); }};
}

// Parses a timeline given as 32 hex digits or as the name of one of the tenant's branches.
Result<TimelineId> parse_timeline(state::ClusterConfig& config, const std::string& tenant_id, const std::string& text) {
  if (const auto id = parse_timeline_id(text)) return *id;
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(config, tenant_id));
  HELIUM_ASSIGN(const state::TimelineConfig* branch, clients::find_branch(*tenant, text));
  return branch->id;
}

std::string branch_name(const state::ClusterConfig& config, const json& timeline) {
  const auto tenant = parse_tenant_id(field_text(timeline, "tenant_id"));
  const auto id = parse_timeline_id(field_text(timeline, "timeline_id"));
  const state::TimelineConfig* found = tenant && id ? config.find_timeline({*tenant, *id}) : nullptr;
  return found == nullptr ? "-" : found->branch_name;
}

// Returns the output of `safekeeper status --json`. The status "silent" means running but not responding.
json query_safekeeper(const state::Cluster& cluster, const state::SafekeeperConfig& safekeeper) {
  json found{{"id", safekeeper.id},
             {"role", enum_name(safekeeper.role)},
             {"status", "stopped"},
             {"pid", nullptr},
             {"address", to_string(cluster.config.direct_address(safekeeper).pg())},
             {"http_address", to_string(cluster.config.direct_address(safekeeper).http())},
             {"timelines", json::array()}};
  const bool is_remote = safekeeper.node != cluster.config.own_node;
  if (is_remote && safekeeper.role == state::SafekeeperRole::kRetired) return found;
  const std::optional<pid_t> pid = process::running_pid(cluster.safekeeper_files(safekeeper.id).pid_file);
  if (pid) found["pid"] = *pid;
  const Result<json> response = clients::get_json_from_safekeeper(cluster.config, safekeeper.id, "/v1/timeline");
  if (response && response->is_array()) found["timelines"] = *response;
  found["status"] = response ? "running" : pid || is_remote ? "silent" : "stopped";
  return found;
}

std::string last_contact_text(const json& millis) {
  return millis.is_number() ? fmt::format("{:.1f} s ago", millis.get<double>() / 1000) : "-";
}

void print_timelines(const state::ClusterConfig& config, const json& timelines) {
  const state::Column id{"TIMELINE", "timeline_id"}, log_term{"LOG TERM", "log_term"};
  const state::Column flush = lsn_column("FLUSH LSN", "flush_lsn"), commit = lsn_column("COMMIT LSN", "commit_lsn");
  const state::Column branch{"BRANCH", [&](const json& each) { return branch_name(config, each); }};
  const state::Column status{"STATE", "state"}, generation{"GENERATION", "generation"}, term{"TERM", "term"};
  print_to(stdout, "\n{}",
           state::format_list(timelines,
                              {id, branch, status, generation, term, log_term, flush, commit,
                               lsn_column("BACKUP LSN", "backup_lsn"), lsn_column("LOCAL FROM", "local_start_lsn")}));
  const auto print_nested = [&](const char* field, const state::Columns& columns) {
    json list;
    for (const json& timeline : timelines) {
      for (const json& each : timeline.value(field, json::array()))
        list.emplace_back(each)["timeline_id"] = timeline.at("timeline_id");
    }
    if (!list.empty()) print_to(stdout, "\n{}", state::format_list(list, columns));
  };
  print_nested("peers", {id, {"PEER", "id"}, log_term, flush, commit, {"HEARD", "heard_ms_ago", last_contact_text}});
  print_nested("readers", {id,
                           {"READER", "name"},
                           {"KIND", "kind"},
                           lsn_column("SENT", "sent_lsn"),
                           lsn_column("RECEIVED", "received_lsn"),
                           lsn_column("FLUSHED", "flush_lsn"),
                           lsn_column("APPLIED", "apply_lsn")});
  for (const json& each : timelines) {
    if (each.contains("reason")) print_line("\n{}: {}", id.text_of(each), state::cell_text(each["reason"]));
  }
}

Status list_safekeepers(const state::Cluster& cluster) {
  json list = json::array();
  for (const state::SafekeeperConfig& each : cluster.config.safekeepers)
    list.push_back(query_safekeeper(cluster, each));
  const auto timelines = [](const json& each) {
    return each["status"] == "running" ? std::to_string(each["timelines"].size()) : "-";
  };
  const state::Columns columns{
      {"ID", "id"},   {"ROLE", "role"},         {"ADDRESS", "address"}, {"HTTP", "http_address"},
      {"PID", "pid"}, {"TIMELINES", timelines}, {"STATUS", "status"}};
  return state::print_list(list, api_options().as_json, columns);
}

// Execs `safekeeper COMMAND` on the safekeeper's data directory. Returns only on failure.
Status inspect_files(const char* command, const SafekeeperOptions& options) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_TRY(node::safekeeper_daemon(cluster, options.id));
  std::vector<std::string> arguments{command, "--datadir", cluster.safekeeper_files(options.id).dir.string()};
  if (!options.timeline.empty()) {
    HELIUM_ASSIGN(const TimelineId timeline, parse_timeline(cluster.config, options.tenant_id, options.timeline));
    arguments.insert(arguments.end(), {"--timeline", to_string(timeline)});
  }
  if (options.as_json) arguments.emplace_back("--json");
  return state::exec_sibling_program("safekeeper", std::move(arguments));
}

Status start_safekeeper(uint64_t id) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_TRY(node::check_marker_allows_start(cluster));
  {
    HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
    HELIUM_TRY(cluster.refresh());  // It may have been retired while this command waited.
    HELIUM_ASSIGN(const node::Daemon daemon, node::safekeeper_daemon(cluster, id));
    if (cluster.config.find_safekeeper(id)->role == state::SafekeeperRole::kRetired)
      return fail(ErrorCode::kInvalid, fmt::format("safekeeper {} was retired and cannot be used again", id),
                  "Run 'helium admin safekeeper list' to see the current ones. Its directory can be removed.");
    HELIUM_TRY(state::publish_trust(cluster));
    HELIUM_TRY(node::start_daemons({daemon}));
  }
  return report_storage_start(cluster, id);
}

Status safekeeper_status(const SafekeeperOptions& options) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  const Result<node::Daemon> daemon = node::safekeeper_daemon(cluster, options.id);  // It fails for another node's.
  if (cluster.config.find_safekeeper(options.id) == nullptr) return fail(daemon.error());
  std::optional<TimelineId> only;
  if (!options.timeline.empty()) {
    HELIUM_ASSIGN(only, parse_timeline(cluster.config, options.tenant_id, options.timeline));
  }
  if (!options.as_json && daemon) HELIUM_TRY(node::print_daemon_status(*daemon));
  json found = query_safekeeper(cluster, *cluster.config.find_safekeeper(options.id));
  if (!options.as_json && !daemon) {
    if (found["status"] != "running") return fail(Error(daemon.error()).context("no response"));
    print_line("{}", daemon.error().message);
  }
  json::array_t& timelines = found["timelines"].get_ref<json::array_t&>();
  if (only) std::erase_if(timelines, [&](const json& each) { return each.at("timeline_id") != to_string(*only); });
  if (only && timelines.empty() && found["status"] == "running") {
    return fail(ErrorCode::kNotFound,
                fmt::format("safekeeper {} does not have timeline {}", options.id, to_string(*only)),
                fmt::format("Run 'helium admin safekeeper status {}' to list its timelines.", options.id));
  }
  if (options.as_json) return state::print_json(found);
  if (!timelines.empty()) print_timelines(cluster.config, timelines);
  return {};
}

}  // namespace

void add_safekeeper_commands(CommandLine& line) {
  static SafekeeperOptions options;
  const Command group = line["admin"].group("safekeeper", "Manage and inspect the safekeepers, which store the WAL.");
  const auto select = [](const state::Cluster& cluster) -> Result<Daemons> {
    HELIUM_ASSIGN(const node::Daemon daemon, node::safekeeper_daemon(cluster, options.id));
    return Daemons{daemon};
  };
  const auto add_inspection = [&](const char* name, const char* description, const Action& action, int traits = 0) {
    add_command(group, name, description, action)
        .project(options.tenant_id)
        .json_flag(options.as_json)
        .option("--timeline", options.timeline, "Timeline to inspect: a timeline ID (32 hex digits) or a branch name.",
                traits);
  };
  add_command(group, "start", "Start a safekeeper.", [] { return start_safekeeper(options.id); });
  add_daemon_stop(group, "Stop a safekeeper. Commits continue as long as a majority of the safekeepers is running.",
                  select);
  add_command(group, "list", "List all safekeepers.", list_safekeepers).json_flag(api_options().as_json);
  add_inspection("status", "Show whether a safekeeper is running, and the WAL positions of its timelines.",
                 [] { return safekeeper_status(options); });
  add_inspection(
      "dump",
      "Describe the control file and WAL segments of one timeline on a safekeeper. The safekeeper may be "
      "running.",
      [] { return inspect_files("dump", options); }, kRequired);
  add_inspection("verify",
                 "Read all WAL on a safekeeper, and report the first invalid record of each timeline. The safekeeper "
                 "may be running.",
                 [] { return inspect_files("verify", options); });
  for (const char* name : {"start", "stop", "status", "dump", "verify"})
    group[name].option("id", options.id, "ID of the safekeeper.", kShowsDefault);

  static std::optional<uint16_t> pg_port, http_port;
  static uint64_t old_id = 0, new_id = 0;
  static bool aborts = false;
  add_command(group, "add", "Create and start a spare safekeeper, for use with 'helium admin safekeeper replace'.",
              HELIUM_ADMIN_ACTION(add_safekeeper, pg_port, http_port))
      .option("--pg-port", pg_port, "WAL service port of the new safekeeper. Default: a free port.")
      .option("--http-port", http_port, "HTTP port of the new safekeeper. Default: a free port.");
  add_command(group, "replace", "Replace a safekeeper with another one while commits continue.",
              HELIUM_ADMIN_ACTION(replace_safekeeper, old_id, new_id, aborts))
      .option("old", old_id, "ID of the safekeeper to replace. It does not need to be running.", kRequired)
      .option("new", new_id, "ID of the replacement. If no safekeeper has this ID, one is created and started.",
              kRequired)
      .flag("--abort", aborts, "Undo an unfinished replacement.");
}

}  // namespace helium::cli
