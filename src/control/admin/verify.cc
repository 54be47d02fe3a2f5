// Implements `helium verify`. It checks the stored WAL and pages of a branch, and compares the pages of a running
// compute with those in storage.

#include <fmt/format.h>

#include <atomic>
#include <future>
#include <thread>

#include "common/base/output.h"
#include "common/base/text/json.h"
#include "common/http/client.h"
#include "common/state/endpoint.h"
#include "common/state/notice.h"
#include "common/state/table.h"
#include "control/admin/commands.h"
#include "control/clients/branch_point.h"
#include "control/clients/now.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/core/computes/node_calls.h"
#include "control/store/endpoint_records.h"

namespace helium::admin {
namespace {

using Rows = std::vector<std::vector<std::string>>;

constexpr auto kPoll = std::chrono::milliseconds(100);
constexpr int kPollsPerLine = 10;  // Polls between two progress lines.
// The timeout for verifying a running compute. It is long because every page in the compute's cache is transferred once
// for the comparison with storage.
constexpr Timeout kComputeTimeout = std::chrono::hours(24);
constexpr size_t kDifferencesShown = 10;

// The branch or endpoint that the name on the command line refers to.
struct Target {
  TenantTimelineId id;
  state::TimelineConfig branch;
  std::optional<state::Endpoint> running;  // Set if the name refers to a running primary endpoint.
};

Result<Target> find_target(state::Cluster& cluster, const VerifyOptions& options) {
  const Result<state::TenantConfig*> tenant = clients::find_tenant(cluster.config, options.tenant_id);
  HELIUM_ASSIGN(const std::vector<state::Endpoint> endpoints, control::load_endpoints(cluster));
  for (const state::Endpoint& each : endpoints) {
    if (each.name != options.name || !(options.tenant_id.empty() || (tenant && each.tenant == (*tenant)->id))) continue;
    const state::TimelineConfig* timeline = cluster.config.find_timeline({each.tenant, each.timeline});
    if (timeline == nullptr)
      return fail(ErrorCode::kNotFound,
                  fmt::format("endpoint '{}' belongs to timeline {}, which does not exist in this cluster", each.name,
                              to_string(each.timeline)));
    Target target{{each.tenant, each.timeline}, *timeline};
    if (!each.is_primary())
      print_progress("endpoint '{}' is read-only, so only the storage of its branch is verified, and not its cache",
                     each.name);
    else if (control::compute_state(cluster, each) == state::ComputeState::kRunning)
      target.running = each;
    return target;
  }
  HELIUM_TRY(tenant);
  auto branch = clients::find_branch(**tenant, options.name);
  if (!branch) return fail(std::move(branch).error().context("there is no endpoint or branch of that name"));
  return Target{{(*tenant)->id, (*branch)->id}, **branch};
}

// Waits until the pageserver has ingested all acknowledged WAL in the requested range, because it verifies only what it
// has.
Status wait_for_wal_range(const state::ClusterConfig& config, const Target& target, const VerifyOptions& options) {
  HELIUM_ASSIGN(const Lsn requested, options.to_lsn.empty() ? Lsn::max() : parse_lsn(options.to_lsn));
  HELIUM_ASSIGN(const clients::PageserverTimeline timeline, clients::pageserver_timeline(config, target.id));
  if (requested <= timeline.readable_lsn) return {};
  const std::string& name = target.branch.branch_name;
  const Result<Lsn> end_lsn = clients::resolve_now(config, target.id.tenant, target.branch);
  if (!end_lsn) {
    print_progress(
        "could not get the end of branch '{}' from the safekeepers (see 'helium status'). Only the WAL that the "
        "pageserver has is verified, so later commits may be left out",
        name);
    return {};
  }
  Status ingested = clients::wait_for_ingest_with_progress(config, target.id, name, std::min(requested, *end_lsn));
  if (!ingested && ingested.error().code == ErrorCode::kTimeout)
    return fail(clients::add_hint(ingested.error(), "Use --to LSN to verify a part of the branch."));
  return ingested;
}

void show_progress(const json& state) {
  const uint64_t done = state.value("done", uint64_t{0}), all = state.value("all", uint64_t{0});
  const std::string phase = state.value("state", "");
  if (phase == "records")
    print_to(stderr, "records: {:.1f} of {:.1f} MB of WAL read, {} differ\n", static_cast<double>(done) / 1e6,
             static_cast<double>(all) / 1e6, state.value("differences", uint64_t{0}));
  if (phase == "pages") print_to(stderr, "pages: {} of {} rebuilt\n", done, all);
}

// Starts the verification at the pageserver and waits for it to finish.
Result<json> verify_storage(const state::ClusterConfig& config, const Target& target, const VerifyOptions& options) {
  json request{{"records", options.records}, {"pages", options.pages}, {"safekeepers", json::array()}};
  if (!options.from_lsn.empty()) request["from_lsn"] = options.from_lsn;
  if (!options.to_lsn.empty()) request["to_lsn"] = options.to_lsn;
  for (const uint64_t member : target.branch.members)
    if (const state::SafekeeperConfig* safekeeper = config.find_safekeeper(member))
      request["safekeepers"].push_back(to_string(config.advertised_address(*safekeeper).pg()));
  const std::string path = clients::timeline_path(target.id) + "/verify";
  HELIUM_ASSIGN(json state, clients::call_pageserver(config, "POST", path, request));
  for (int polls = 1;; ++polls) {
    const std::string phase = state.value("state", "");
    if (phase == "canceled") return fail(ErrorCode::kCanceled, "the verification was canceled");
    if (phase == "done" || phase == "failed") return state;
    if (!state::check_not_interrupted()) HELIUM_TRY(clients::call_pageserver(config, "DELETE", path));
    if (polls % kPollsPerLine == 0) show_progress(state);
    std::this_thread::sleep_for(kPoll);
    HELIUM_ASSIGN(state, clients::call_pageserver(config, "GET", path));
  }
}

// Runs the verification at the agent. The response arrives only at the end, so a second thread polls the progress.
Result<json> verify_compute(const state::Cluster& cluster, const state::Endpoint& endpoint) {
  std::atomic<bool> ended{false};
  // A hostile agent must not end the daemon with an exception on this thread.
  const std::future<void> watcher = std::async(std::launch::async, [&, receiver = output_receiver] {
    output_receiver = receiver;
    for (int polls = 1; !ended; ++polls) {
      std::this_thread::sleep_for(kPoll);
      if (ended || polls % kPollsPerLine != 0) continue;
      const auto response =
          http::expect_ok(control::call_agent(cluster, endpoint, "GET", "/v1/verify", "", std::chrono::seconds(2)));
      const json progress = response ? try_parse_json(*response) : json();
      if (!progress.is_object()) continue;
      print_to(stderr, "compute: {} of at most {} blocks compared, round {}\n",
               progress.value("blocks_done", uint64_t{0}), progress.value("blocks_all", uint64_t{0}),
               progress.value("round", uint64_t{0}));
    }
  });
  const auto response =
      http::expect_ok(control::call_agent(cluster, endpoint, "POST", "/v1/verify", "{}", kComputeTimeout));
  ended = true;
  watcher.wait();
  if (!response) return fail(Error(response.error()).context(fmt::format("verify endpoint '{}'", endpoint.name)));
  json report = try_parse_json(*response);
  if (!report.is_object())
    return fail(ErrorCode::kInvalid,
                fmt::format("endpoint '{}' returned an invalid verification report", endpoint.name));
  return report;
}

std::string count_text(const json& object, const char* name) { return std::to_string(object.value(name, uint64_t{0})); }

void print_records(const json& state) {
  const json& records = state["records"];
  Rows rows;
  for (const auto& [type, count] : records["records"].items())
    rows.push_back({type, count_text(count, "compared"), count_text(count, "differences"), count_text(count, "refused"),
                    count_text(count, "unchecked")});
  rows.push_back({"all", count_text(records, "compared"), count_text(records, "differences"),
                  count_text(records, "refused"), count_text(records, "unchecked")});
  print_line("Read {} records of WAL from {} to {}. Replayed pages compared with the page images in the records:",
             count_text(records, "records_read"), state["from_lsn"].get<std::string>(),
             state["to_lsn"].get<std::string>());
  print_to(stdout, "{}", state::format_table({"RECORD TYPE", "COMPARED", "DIFFER", "REFUSED", "WITHOUT IMAGE"}, rows));
  if (records.value("compared", uint64_t{0}) == 0)
    print_line(
        "This WAL has no images to compare with. Run the endpoint with -c wal_consistency_checking=all to log them.");
  print_line("");
}

void print_pages(const json& state) {
  const json& pages = state["pages"];
  Rows rows;
  for (const auto& [fork, count] : pages["by_fork"].items()) rows.push_back({fork, count.dump()});
  for (const auto& [dir, count] : pages["slru"].items()) rows.push_back({dir, count.dump()});
  print_line("Stored pages rebuilt and checked at {}, {} differ:", state["to_lsn"].get<std::string>(),
             count_text(pages, "differences"));
  print_line("{}", state::format_table({"FORK", "PAGES"}, rows));
}

void print_compute(const json& report, const std::string& name) {
  Rows rows;
  for (const auto& [fork, count] : report["by_fork"].items()) rows.push_back({fork, count.dump()});
  rows.push_back({"SLRU", count_text(report, "slru_pages_compared")});
  print_line("Pages of compute '{}' compared with storage at {}, {} differ; {} sizes compared:", name,
             report["lsn"].get<std::string>(), count_text(report, "differences"),
             count_text(report, "fork_sizes_compared"));
  print_line("{}", state::format_table({"FORK", "PAGES"}, rows));
}

std::string describe_difference(const json& difference) {
  std::string line = difference.value("what", "");
  if (difference.contains("lsn")) line += " at " + difference["lsn"].get<std::string>();
  for (const char* field : {"record", "kind"})
    if (difference.contains(field)) line += ", " + difference[field].get<std::string>();
  return line + ": " + difference.value("detail", "");
}

}  // namespace

Status verify_branch(state::Cluster& cluster, const VerifyOptions& options) {
  for (const std::string& lsn : {options.from_lsn, options.to_lsn})
    if (!lsn.empty()) HELIUM_TRY(parse_lsn(lsn));
  HELIUM_ASSIGN(const Target target, find_target(cluster, options));
  HELIUM_TRY(wait_for_wal_range(cluster.config, target, options));
  HELIUM_ASSIGN(const json storage, verify_storage(cluster.config, target, options));
  const bool failed = storage.value("state", "") == "failed";
  const bool with_compute = target.running && options.pages && !failed;
  json compute = json::object();
  if (with_compute) {
    HELIUM_ASSIGN(compute, verify_compute(cluster, *target.running));
    compute["by_fork"] = compute.value("blocks_by_fork", json::object());
  }
  const uint64_t differences = storage.value("differences", uint64_t{0}) + compute.value("differences", uint64_t{0});
  if (options.as_json) {
    json report{{"branch", target.branch.branch_name}, {"differences", differences}, {"storage", storage}};
    if (with_compute) report["compute"] = compute;
    print_line("{}", report.dump(2));
  } else {
    if (options.records) print_records(storage);
    if (options.pages && !failed) print_pages(storage);
    if (with_compute) print_compute(compute, target.running->name);
    size_t shown = 0;
    for (const json& part : {storage, compute}) {
      for (const json& difference : part.value("first_differences", json::array()))
        if (shown++ < kDifferencesShown) print_line("DIFFERS {}", describe_difference(difference));
    }
    if (!failed && differences == 0) print_line("{}: no differences", options.name);
  }
  if (failed)
    return fail(ErrorCode::kIo,
                fmt::format("verify branch '{}': {}", target.branch.branch_name, storage.value("error", "")));
  if (differences == 0) return {};
  return fail(ErrorCode::kCorrupt, fmt::format("verification of '{}' found {} differences", options.name, differences),
              "Leave the cluster unchanged, and see docs/operations/verify.md.");
}

}  // namespace helium::admin
