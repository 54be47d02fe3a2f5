// Implements `endpoint status`, which prints an agent's state, cache, storage and backpressure.

#include "common/base/output.h"
#include "common/base/quantity.h"
#include "common/base/text/json.h"
#include "common/state/endpoint.h"
#include "common/state/table.h"
#include "control/admin/commands.h"
#include "control/core/computes/node_calls.h"
#include "control/store/endpoint_records.h"

namespace helium::admin {
namespace {

// Returns the status that the agent reports, if it responds, extended with fields from the cluster's state.
json status_of(const state::Cluster& cluster, const state::Endpoint& endpoint) {
  const state::ClusterConfig& config = cluster.config;
  const state::ComputeState state = control::compute_state(cluster, endpoint);
  const bool may_respond = state != state::ComputeState::kStopped && state != state::ComputeState::kFenced &&
                           state != state::ComputeState::kUnresponsive;
  json status = try_parse_json(may_respond ? control::fetch_agent_status(cluster, endpoint).value_or("") : "");
  if (!status.is_object()) status = json::object();
  status.update({{"endpoint", endpoint.name},
                 {"status", control::describe_state(cluster, endpoint, state)},
                 {"mode", mode_name(endpoint.mode)},
                 {"branch_name", endpoint.branch_name},
                 {"tenant_id", to_string(endpoint.tenant)},
                 {"timeline_id", to_string(endpoint.timeline)}});
  status["node"] = state::node_name_of(config, endpoint);
  json& used = status["pageserver"];
  if (!used.is_object())
    used = {{"address", to_string(config.advertised_address(config.pageserver_of(endpoint.tenant)))}};
  for (const state::PageserverConfig& pageserver : config.pageservers) {
    if (used["address"] == to_string(config.advertised_address(pageserver))) used["id"] = pageserver.id;
  }
  return status;
}

using state::cell_text;
std::string display_size(const json& bytes) { return bytes.is_number() ? format_size(bytes.get<uint64_t>()) : "-"; }
double seconds_of(const json& value) { return value.is_number() ? value.get<double>() : 0; }

void print_cache(json& cache) {
  const bool is_over = cache["size_bytes"] > cache["budget_bytes"];
  print_line("cache        {} of blocks, using {} of disk space, {} its budget of {}",
             display_size(cache["present_bytes"]), display_size(cache["size_bytes"]), is_over ? "beyond" : "within",
             display_size(cache["budget_bytes"]));
  const auto print_pinned = [](const json& bytes, const std::string& reason) {
    if (bytes > 0) print_line("pinned       {} {}", display_size(bytes), reason);
  };
  json& pinned = cache["staying_bytes"];
  print_pinned(pinned["unlogged"], "of unlogged relations");
  print_pinned(pinned["maps"], "of free space maps, visibility maps and SLRUs");
  print_pinned(pinned["kept"], "that WAL does not describe (index builds, sequences)");
  print_pinned(pinned["held"],
               "until transactions end; the oldest has virtualxid " + cell_text(cache["oldest_virtualxid"]));
  if (cache["stalled"] == true)
    print_pinned(cache["unstored_bytes"], "until the pageserver confirms that it has them, which is overdue");
  const double hits = cache.value("hits", 0.0), reads = hits + cache.value("misses", 0.0);
  if (reads > 0) print_line("hit ratio    {:.1f} % of {:.0f} blocks read since the start", 100 * hits / reads, reads);
  if (cache["fetches"] == 0) return;
  print_line("fetches      {} waited for: half within {:.2f} ms, 99 % within {:.2f} ms, the longest {:.2f} ms",
             cell_text(cache["fetches"]), 1000 * seconds_of(cache["fetch_p50_seconds"]),
             1000 * seconds_of(cache["fetch_p99_seconds"]), 1000 * seconds_of(cache["fetch_max_seconds"]));
}

void print_waits(json& waits) {
  constexpr size_t kMaxWaitsShown = 10;
  for (size_t i = 0; i < std::min(waits.size(), kMaxWaitsShown); ++i)
    print_line("process      {} has waited {:.1f} s for {}", cell_text(waits[i]["pid"]),
               seconds_of(waits[i]["seconds"]), cell_text(waits[i]["for"]));
  if (waits.size() > kMaxWaitsShown)
    print_line("             and {} more; --json shows all", waits.size() - kMaxWaitsShown);
}

void print_backpressure(json& pressure) {
  if (const std::string cause = cell_text(pressure["slowed_by"]); pressure.contains(cause)) {
    print_line("writers      slowed by {:.1f} ms for each MB of WAL: the pageserver has not {} {} of it",
               1000 * seconds_of(pressure["delay_seconds_per_mb"]), cause, display_size(pressure[cause]["lag_bytes"]));
  } else if (cause == "compaction") {
    print_line("writers      slowed by {:.1f} ms for each MB of WAL: the pageserver's compaction lags",
               1000 * seconds_of(pressure["delay_seconds_per_mb"]));
  } else {
    print_line("writers      not slowed{}",
               pressure["received"]["lsn"].is_null() ? ": the pageserver has not reported its position" : "");
  }
  print_line("throttled    {:.1f} s since the start", seconds_of(pressure["waited_seconds"]));
  std::vector<std::vector<std::string>> rows;
  for (const char* name : {"received", "flushed", "uploaded"}) {
    json& lag = pressure[name];
    rows.push_back({name, cell_text(lag["lsn"]), display_size(lag["lag_bytes"]), display_size(lag["soft_bytes"]),
                    display_size(lag["hard_bytes"])});
  }
  print_to(stdout, "\n{}", state::format_table({"PAGESERVER", "LSN", "LAG", "SOFT LIMIT", "HARD LIMIT"}, rows));
}

void print_position(json& status) {
  if (status["mode"] == "primary") {
    return print_line("WAL          sent up to {}, committed up to {}, in term {}", cell_text(status["shipped_lsn"]),
                      cell_text(status["lsn"]), cell_text(status["term"]));
  }
  if (json& standby = status["standby"]; standby.is_object()) {
    print_line("WAL          replayed up to {}, received up to {}, committed up to {}", cell_text(status["lsn"]),
               cell_text(standby["received_lsn"]), cell_text(standby["commit_lsn"]));
    print_line("lag          {:.1f} s, {}{}", seconds_of(standby["lag_seconds"]), display_size(standby["lag_bytes"]),
               standby["safekeeper"].is_null() ? " or more, not connected to a safekeeper"
                                               : ", following safekeeper " + cell_text(standby["safekeeper"]));
    print_line("feedback     {}", cell_text(standby["feedback"]));
  } else {
    print_line("reads at     {}", cell_text(status["lsn"]));
  }
  if (status["lease_valid_until"] != "") print_line("lease        until {}", cell_text(status["lease_valid_until"]));
}

void print_cache_start(json& start, json& prewarm) {
  if (start["warm"] == true)
    print_line("start        warm, with {} of blocks", display_size(start["adopted_bytes"]));
  else
    print_line("start        cold: {}", cell_text(start["why_cold"]));
  if (prewarm["state"] == "none") return;
  print_line("prewarm      {}: {} of {} blocks",
             prewarm["state"] == "full" ? "stopped at the cache's limit" : cell_text(prewarm["state"]),
             cell_text(prewarm["done_blocks"]), cell_text(prewarm["listed_blocks"]));
}

void print_endpoint_status(json status) {
  const auto connection_suffix = [](json& peer) { return peer["connected"] == false ? ", not connected" : ""; };
  json& pageserver = status["pageserver"];
  print_line("endpoint     {}, on branch '{}'", cell_text(status["endpoint"]), cell_text(status["branch_name"]));
  print_line("mode         {}", cell_text(status["mode"]));
  print_line("state        {}", cell_text(status["status"]));
  print_line("pageserver   {} at {}{}", cell_text(pageserver["id"]), cell_text(pageserver["address"]),
             connection_suffix(pageserver));
  for (size_t number = 1; number < status["shards"].size(); ++number) {
    json& shard = status["shards"][number];
    print_line("shard {:<6} at {}{}", number, cell_text(shard["address"]), connection_suffix(shard));
  }
  if (!status.contains("lsn")) return;
  if (status["start"].is_object()) print_cache_start(status["start"], status["prewarm"]);
  print_position(status);
  for (json& each : status["safekeepers"]) {
    const std::string lag = each["lag_bytes"] > 0 ? fmt::format(", {} behind", display_size(each["lag_bytes"])) : "";
    print_line("safekeeper   {} has {}{}{}", cell_text(each["id"]), cell_text(each["flush_lsn"]), lag,
               connection_suffix(each));
  }
  if (status["cache"].is_object()) print_cache(status["cache"]);
  if (status["waiting_for"] != "") print_line("waiting for  {}", cell_text(status["waiting_for"]));
  print_waits(status["waits"]);
  if (status["error"] != "") print_line("last error   {}", cell_text(status["error"]));
  if (status["backpressure"].is_object()) print_backpressure(status["backpressure"]);
}

}  // namespace

Status endpoint_status(state::Cluster& cluster, const std::string& name, bool as_json) {
  HELIUM_ASSIGN(const state::Endpoint endpoint, control::load_endpoint(cluster, name));
  const json status = status_of(cluster, endpoint);
  if (as_json) return state::print_json(status);
  print_endpoint_status(status);
  return {};
}

}  // namespace helium::admin
