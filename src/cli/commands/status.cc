// Implements `endpoint status`, which prints an agent's state, cache, storage and backpressure.

#include <nlohmann/json.hpp>

#include "common/base/quantity.h"
#include "cli/commands/commands.h"
#include "cli/text.h"
#include "common/base/output.h"
#include "control/core/endpoints/endpoints.h"

namespace helium::cli {
namespace {

using nlohmann::json;

// Returns the status that the agent reports, if it responds, extended with fields from the cluster's state.
json status_of(const Cluster& cluster, const Endpoint& endpoint) {
  const ClusterConfig& config = cluster.config;
  const ComputeState state = compute_state(cluster, endpoint);
  const bool may_answer = state != ComputeState::kStopped && state != ComputeState::kFenced && state != ComputeState::kSilent;
  json status = json::parse(may_answer ? ask_compute(cluster, endpoint).value_or("") : "", nullptr, false);
  if (!status.is_object()) status = json::object();
  status.update({{"endpoint", endpoint.name},
                 {"status", describe_state(cluster, endpoint, state)},
                 {"mode", mode_name(endpoint.mode)},
                 {"branch_name", endpoint.branch_name},
                 {"tenant_id", to_string(endpoint.tenant)},
                 {"timeline_id", to_string(endpoint.timeline)}});
  json& used = status["pageserver"];
  if (!used.is_object()) used = {{"address", to_string(config.address_for_others(config.pageserver_of(endpoint.tenant)))}};
  for (const PageserverConfig& pageserver : config.pageservers) {
    if (used["address"] == to_string(config.address_for_others(pageserver))) used["id"] = pageserver.id;
  }
  return status;
}

std::string shown(const json& value) { return value.is_string() ? value.get<std::string>() : value.is_null() ? "-" : value.dump(); }
std::string shown_size(const json& bytes) { return bytes.is_number() ? format_size(bytes.get<uint64_t>()) : "-"; }
double seconds_of(const json& value) { return value.is_number() ? value.get<double>() : 0; }

void print_cache(json& cache) {
  const bool is_over = cache["size_bytes"] > cache["budget_bytes"];
  say("cache        {} of blocks, using {} of disk space, {} its budget of {}", shown_size(cache["present_bytes"]),
      shown_size(cache["size_bytes"]), is_over ? "beyond" : "within", shown_size(cache["budget_bytes"]));
  const auto stays = [](const json& bytes, const std::string& why) {
    if (bytes > 0) say("pinned       {} {}", shown_size(bytes), why);
  };
  json& staying = cache["staying_bytes"];
  stays(staying["unlogged"], "of unlogged relations");
  stays(staying["maps"], "of free space maps, visibility maps and SLRUs");
  stays(staying["kept"], "that WAL does not describe (index builds, sequences)");
  stays(staying["held"], "until transactions end; the oldest has virtualxid " + shown(cache["oldest_virtualxid"]));
  if (cache["stalled"] == true) stays(cache["unstored_bytes"], "until the pageserver confirms that it has them, which is overdue");
  const double hits = cache.value("hits", 0.0), reads = hits + cache.value("misses", 0.0);
  if (reads > 0) say("hit ratio    {:.1f} % of {:.0f} blocks read since the start", 100 * hits / reads, reads);
  if (cache["fetches"] == 0) return;
  say("fetches      {} waited for: half within {:.2f} ms, 99 % within {:.2f} ms, the longest {:.2f} ms", shown(cache["fetches"]),
      1000 * seconds_of(cache["fetch_p50_seconds"]), 1000 * seconds_of(cache["fetch_p99_seconds"]),
      1000 * seconds_of(cache["fetch_max_seconds"]));
}

void print_waits(json& waits) {
  constexpr size_t kShown = 10;
  for (size_t i = 0; i < std::min(waits.size(), kShown); ++i)
    say("process      {} has waited {:.1f} s for {}", shown(waits[i]["pid"]), seconds_of(waits[i]["seconds"]),
        shown(waits[i]["for"]));
  if (waits.size() > kShown) say("             and {} more; --json shows all", waits.size() - kShown);
}

void print_backpressure(json& pressure) {
  if (const std::string cause = shown(pressure["slowed_by"]); pressure.contains(cause)) {
    say("writers      slowed by {:.1f} ms for each MB of WAL: the pageserver has not {} {} of it",
        1000 * seconds_of(pressure["delay_seconds_per_mb"]), cause, shown_size(pressure[cause]["lag_bytes"]));
  } else {
    say("writers      not slowed{}", pressure["received"]["lsn"].is_null() ? ": the pageserver has not reported its position" : "");
  }
  say("throttled    {:.1f} s since the start", seconds_of(pressure["waited_seconds"]));
  std::vector<std::vector<std::string>> rows;
  for (const char* name : {"received", "flushed", "uploaded"}) {
    json& lag = pressure[name];
    rows.push_back({name, shown(lag["lsn"]), shown_size(lag["lag_bytes"]), shown_size(lag["soft_bytes"]), shown_size(lag["hard_bytes"])});
  }
  fmt::print("\n{}", format_table({"PAGESERVER", "LSN", "LAG", "SOFT LIMIT", "HARD LIMIT"}, rows));
}

void print_position(json& status) {
  if (status["mode"] == "primary") {
    return say("WAL          sent up to {}, committed up to {}, in term {}", shown(status["shipped_lsn"]), shown(status["lsn"]),
               shown(status["term"]));
  }
  if (json& standby = status["standby"]; standby.is_object()) {
    say("WAL          replayed up to {}, received up to {}, committed up to {}", shown(status["lsn"]), shown(standby["received_lsn"]),
        shown(standby["commit_lsn"]));
    say("lag          {:.1f} s, {}{}", seconds_of(standby["lag_seconds"]), shown_size(standby["lag_bytes"]),
        standby["safekeeper"].is_null() ? " or more, not connected to a safekeeper" : ", following safekeeper " + shown(standby["safekeeper"]));
    say("feedback     {}", shown(standby["feedback"]));
  } else {
    say("reads at     {}", shown(status["lsn"]));
  }
  if (status["lease_valid_until"] != "") say("lease        until {}", shown(status["lease_valid_until"]));
}

void print_warmth(json& start, json& prewarm) {
  if (start["warm"] == true) say("start        warm, with {} of blocks", shown_size(start["adopted_bytes"]));
  else say("start        cold: {}", shown(start["why_cold"]));
  if (prewarm["state"] == "none") return;
  say("prewarm      {}: {} of {} blocks", prewarm["state"] == "full" ? "stopped at the cache's limit" : shown(prewarm["state"]),
      shown(prewarm["done_blocks"]), shown(prewarm["listed_blocks"]));
}

void print_endpoint_status(json status) {
  const auto absence = [](json& peer) { return peer["connected"] == false ? ", not connected" : ""; };
  json& pageserver = status["pageserver"];
  say("endpoint     {}, on branch '{}'", shown(status["endpoint"]), shown(status["branch_name"]));
  say("mode         {}", shown(status["mode"]));
  say("state        {}", shown(status["status"]));
  say("pageserver   {} at {}{}", shown(pageserver["id"]), shown(pageserver["address"]), absence(pageserver));
  if (!status.contains("lsn")) return;
  if (status["start"].is_object()) print_warmth(status["start"], status["prewarm"]);
  print_position(status);
  for (json& each : status["safekeepers"]) {
    const std::string lag = each["lag_bytes"] > 0 ? fmt::format(", {} behind", shown_size(each["lag_bytes"])) : "";
    say("safekeeper   {} has {}{}{}", shown(each["id"]), shown(each["flush_lsn"]), lag, absence(each));
  }
  if (status["cache"].is_object()) print_cache(status["cache"]);
  if (status["waiting_for"] != "") say("waiting for  {}", shown(status["waiting_for"]));
  print_waits(status["waits"]);
  if (status["error"] != "") say("last error   {}", shown(status["error"]));
  if (status["backpressure"].is_object()) print_backpressure(status["backpressure"]);
}

}  // namespace

Status endpoint_status(const std::string& name, bool as_json) {
  HELIUM_ASSIGN(const Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const Endpoint endpoint, load_endpoint(cluster, name));
  const json status = status_of(cluster, endpoint);
  if (as_json) say("{}", status.dump(2));
  else print_endpoint_status(status);
  return {};
}

}  // namespace helium::cli
