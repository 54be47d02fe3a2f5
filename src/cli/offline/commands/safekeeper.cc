// Implements `safekeeper start`, `stop`, `add`, `replace`, `list`, `status`, `dump` and `verify`.

#include <fmt/format.h>

#include <cerrno>

#include "cli/offline/commands/commands.h"
#include "common/base/output.h"
#include "common/base/text/json.h"
#include "control/admin/nodes.h"
#include "control/admin/text.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "common/state/work_lock.h"
#include "node/daemons/daemons.h"
#include "node/daemons/node_marker.h"
#include "control/store/keys.h"
#include "common/state/table.h"

namespace helium::cli {
namespace {

using nlohmann::json;
using Rows = std::vector<std::vector<std::string>>;

std::string field_text(const json& object, const char* name) {
  const auto found = object.find(name);
  if (found == object.end() || found->is_null()) return "-";
  if (found->is_string()) return *found == "0/0" ? "-" : found->get<std::string>();
  return found->dump();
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
  if (!tenant || !id) return "-";
  const state::TenantConfig* owner = config.find_tenant(*tenant);
  const state::TimelineConfig* found = owner == nullptr ? nullptr : owner->find_timeline(*id);
  return found == nullptr ? "-" : found->branch_name;
}

std::string_view name_of(state::SafekeeperRole role) {
  switch (role) {
    case state::SafekeeperRole::kActive: return "active";
    case state::SafekeeperRole::kSpare: return "spare";
    case state::SafekeeperRole::kRetired: return "retired";
  }
  return "-";
}

// The state of one safekeeper's process, and the timelines that it reports.
struct SafekeeperState {
  std::string status;  // "running", "stopped", or "silent" (running but not responding).
  std::optional<pid_t> pid;
  json timelines = json::array();
};

SafekeeperState query_safekeeper(const state::Cluster& cluster, uint64_t id) {
  SafekeeperState state;
  const state::SafekeeperConfig& safekeeper = *cluster.config.find_safekeeper(id);
  const bool is_remote = safekeeper.node != cluster.config.own_node;
  if (is_remote && safekeeper.role == state::SafekeeperRole::kRetired) return {"stopped", std::nullopt};
  state.pid = process::running_pid(cluster.safekeeper_files(id).pid_file);
  const Result<json> response = clients::get_json_from_safekeeper(cluster.config, id, "/v1/timeline");
  if (response) state.timelines = *response;
  if (!state.timelines.is_array()) state.timelines = json::array();
  state.status = response ? "running" : state.pid || is_remote ? "silent" : "stopped";
  return state;
}

Rows timeline_rows(const state::ClusterConfig& config, const json& timelines) {
  Rows rows;
  for (const json& t : timelines) {
    rows.push_back({field_text(t, "timeline_id"), branch_name(config, t), field_text(t, "state"),
                    field_text(t, "generation"), field_text(t, "term"), field_text(t, "log_term"),
                    field_text(t, "flush_lsn"), field_text(t, "commit_lsn"), field_text(t, "backup_lsn"),
                    field_text(t, "local_start_lsn")});
  }
  return rows;
}

std::string last_contact_text(const json& peer) {
  const auto found = peer.find("heard_ms_ago");
  if (found == peer.end() || !found->is_number()) return "-";
  return fmt::format("{:.1f} s ago", found->get<double>() / 1000);
}

void print_timelines(const state::ClusterConfig& config, const json& timelines) {
  Rows peers, readers;
  for (const json& t : timelines) {
    const std::string id = field_text(t, "timeline_id");
    for (const json& peer : t.value("peers", json::array())) {
      peers.push_back({id, field_text(peer, "id"), field_text(peer, "log_term"), field_text(peer, "flush_lsn"),
                       field_text(peer, "commit_lsn"), last_contact_text(peer)});
    }
    for (const json& reader : t.value("readers", json::array())) {
      readers.push_back({id, field_text(reader, "name"), field_text(reader, "kind"), field_text(reader, "sent_lsn"),
                         field_text(reader, "received_lsn"), field_text(reader, "flush_lsn"),
                         field_text(reader, "apply_lsn")});
    }
  }
  print_to(stdout, "{}",
           state::format_table({"TIMELINE", "BRANCH", "STATE", "GENERATION", "TERM", "LOG TERM", "FLUSH LSN",
                                "COMMIT LSN", "BACKUP LSN", "LOCAL FROM"},
                               timeline_rows(config, timelines)));
  if (!peers.empty()) {
    print_to(stdout, "\n{}",
             state::format_table({"TIMELINE", "PEER", "LOG TERM", "FLUSH LSN", "COMMIT LSN", "HEARD"}, peers));
  }
  if (!readers.empty()) {
    print_to(stdout, "\n{}",
             state::format_table({"TIMELINE", "READER", "KIND", "SENT", "RECEIVED", "FLUSHED", "APPLIED"}, readers));
  }
  for (const json& t : timelines) {
    if (t.contains("reason")) print_line("\n{}: {}", field_text(t, "timeline_id"), field_text(t, "reason"));
  }
}

json to_json(const state::Cluster& cluster, const state::SafekeeperConfig& safekeeper, const SafekeeperState& state) {
  return {{"id", safekeeper.id},
          {"role", name_of(safekeeper.role)},
          {"status", state.status},
          {"pid", state.pid ? json(*state.pid) : json(nullptr)},
          {"address", to_string(cluster.config.direct_address(safekeeper).pg())},
          {"http_address", to_string(cluster.config.direct_address(safekeeper).http())},
          {"timelines", state.timelines}};
}

// Execs `safekeeper COMMAND` on the safekeeper's data directory. Returns only on failure.
Status inspect_files(const char* command, const SafekeeperOptions& options) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN([[maybe_unused]] const node::Daemon daemon, node::safekeeper_daemon(cluster, options.id));
  std::vector<std::string> arguments{command, "--datadir", cluster.safekeeper_files(options.id).dir.string()};
  if (!options.timeline.empty()) {
    HELIUM_ASSIGN(const TimelineId timeline, parse_timeline(cluster.config, options.tenant_id, options.timeline));
    arguments.insert(arguments.end(), {"--timeline", to_string(timeline)});
  }
  if (options.as_json) arguments.emplace_back("--json");
  return state::exec_sibling_program("safekeeper", std::move(arguments));
}

}  // namespace

Status start_safekeeper(uint64_t id) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_TRY(node::check_marker_allows_start(cluster));
  {
    HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
    HELIUM_ASSIGN(const node::Daemon daemon, node::safekeeper_daemon(cluster, id));
    if (cluster.config.find_safekeeper(id)->role == state::SafekeeperRole::kRetired)
      return fail(ErrorCode::kInvalid, fmt::format("safekeeper {} was retired and cannot be used again", id),
                  "Run 'helium admin safekeeper list' to see the current ones. Its directory can be removed.");
    HELIUM_TRY(state::publish_trust(cluster));
    HELIUM_TRY(node::start_daemons({daemon}));
  }
  return report_storage_start(cluster, id);
}

Status stop_safekeeper(uint64_t id, node::StopMode mode) {
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const node::Daemon daemon, node::safekeeper_daemon(cluster, id));
  return node::stop_daemons({daemon}, mode);
}

Status list_safekeepers(bool as_json) {
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  Rows rows;
  json list = json::array();
  for (const state::SafekeeperConfig& safekeeper : cluster.config.safekeepers) {
    const SafekeeperState state = query_safekeeper(cluster, safekeeper.id);
    list.push_back(to_json(cluster, safekeeper, state));
    rows.push_back({std::to_string(safekeeper.id), field_text(list.back(), "role"), field_text(list.back(), "address"),
                    field_text(list.back(), "http_address"), state.pid ? std::to_string(*state.pid) : "-",
                    state.status == "running" ? std::to_string(state.timelines.size()) : "-", state.status});
  }
  if (as_json) {
    print_line("{}", list.dump(2));
  } else {
    print_to(stdout, "{}", state::format_table({"ID", "ROLE", "ADDRESS", "HTTP", "PID", "TIMELINES", "STATUS"}, rows));
  }
  return {};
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
  SafekeeperState state = query_safekeeper(cluster, options.id);
  if (!options.as_json && !daemon) {
    if (state.status != "running") return fail(Error(daemon.error()).context("no response"));
    print_line("{}", daemon.error().message);
  }
  json timelines = json::array();
  for (json& timeline : state.timelines) {
    if (!only || field_text(timeline, "timeline_id") == to_string(*only)) timelines.push_back(std::move(timeline));
  }
  state.timelines = std::move(timelines);
  if (only && state.timelines.empty() && state.status == "running") {
    return fail(ErrorCode::kNotFound,
                fmt::format("safekeeper {} does not have timeline {}", options.id, to_string(*only)),
                fmt::format("Run 'helium admin safekeeper status {}' to list its timelines.", options.id));
  }
  if (options.as_json) {
    print_line("{}", to_json(cluster, *cluster.config.find_safekeeper(options.id), state).dump(2));
  } else if (!state.timelines.empty()) {
    print_to(stdout, "\n");
    print_timelines(cluster.config, state.timelines);
  }
  return {};
}

Status dump_safekeeper(const SafekeeperOptions& options) { return inspect_files("dump", options); }
Status verify_safekeeper(const SafekeeperOptions& options) { return inspect_files("verify", options); }

}  // namespace helium::cli
