#include "compute/agent/server/http_api.h"

#include <fmt/format.h>
#include <prometheus/metric_family.h>
#include <prometheus/registry.h>

#include <algorithm>
#include <limits>

#include "common/auth/identity.h"
#include "compute/agent/server/catalog.h"
#include "compute/agent/server/statistics.h"
#include "compute/agent/standby/replica_wal.h"
#include "compute/agent/standby/static_wal.h"
#include "compute/agent/pages/verify.h"
#include "compute/vfs/eviction/eviction.h"
#include "common/base/text/json.h"
#include "compute/agent/server/process_usage.h"
#include <unistd.h>

namespace helium::agent {
namespace {

using nlohmann::json;

constexpr std::chrono::seconds kStopWait{60};

double micros_to_seconds(uint64_t micros) { return static_cast<double>(micros) / 1e6; }
uint64_t lag_in_bytes(Lsn lagging, Lsn leading) { return leading.bytes() - std::min(leading, lagging).bytes(); }

prometheus::MetricFamily histogram_family(const char* name, const char* help, const vfs::LatencyHistogram& waits) {
  prometheus::ClientMetric metric;
  metric.histogram.sample_sum = micros_to_seconds(waits.sum_micros);
  for (size_t i = 0; i < waits.counts.size(); ++i) {
    const double bound =
        i < waits.kBounds ? micros_to_seconds(waits.bound_micros(i)) : std::numeric_limits<double>::infinity();
    metric.histogram.sample_count += waits.counts[i];
    metric.histogram.bucket.push_back({metric.histogram.sample_count, bound});
  }
  return {name, help, prometheus::MetricType::Histogram, {metric}};
}

class ComputeMetrics : public prometheus::Registry {
 public:
  explicit ComputeMetrics(const Compute& compute) : compute_(compute) {}

  std::vector<prometheus::MetricFamily> Collect() const override {
    std::vector<prometheus::MetricFamily> families;
    const auto add = [&](const char* name, const char* help, prometheus::MetricType type, double value) {
      prometheus::MetricFamily family;
      family.name = name;
      family.help = help;
      family.type = type;
      prometheus::ClientMetric metric;
      metric.counter.value = value;
      metric.gauge.value = value;
      family.metric.push_back(metric);
      families.push_back(std::move(family));
    };
    const auto gauge = [&](const char* name, const char* help, double value) {
      add(name, help, prometheus::MetricType::Gauge, value);
    };
    const auto counter = [&](const char* name, const char* help, uint64_t value) {
      add(name, help, prometheus::MetricType::Counter, static_cast<double>(value));
    };

    const Compute::State state = compute_.state();
    gauge("helium_compute_up", "1 while PostgreSQL accepts connections", state.status == ComputeStatus::kRunning);
    counter("helium_compute_restarts_total", "Restarts after a crash of PostgreSQL", state.restarts);
    gauge("helium_compute_start_seconds", "Time from the start of this run until PostgreSQL accepted connections",
          state.start_milliseconds / 1000);
    const std::shared_ptr<ComputeRun> compute_run = compute_.current_run();
    if (!compute_run || compute_run->cache() == nullptr) return families;

    const PageserverSource::Metrics pages = compute_run->source()->metrics();
    counter("helium_compute_pages_fetched_total", "Pages received from the pageserver", pages.pages_fetched);
    counter("helium_compute_page_errors_total", "Pages for which the pageserver returned an error", pages.page_errors);
    const PageClient::Metrics client = compute_run->source()->client_metrics();
    counter("helium_compute_page_requests_total", "Requests to the pageserver", client.requests);
    counter("helium_compute_page_retries_total", "Pageserver requests retried after an error", client.retries);
    counter("helium_compute_page_connects_total", "Connections made to the pageserver", client.connects);
    gauge("helium_compute_page_requests_in_flight", "Pageserver requests that are waiting for a response",
          static_cast<double>(client.in_flight));
    const vfs::CacheMetrics cache = compute_run->cache()->metrics();
    counter("helium_compute_cache_requests_total", "Requests from PostgreSQL processes to compute_ctl", cache.requests);
    counter("helium_compute_cache_blocks_wanted_total", "Blocks that a process waited for", cache.blocks_awaited);
    counter("helium_compute_cache_blocks_readahead_total", "Blocks fetched ahead of a sequential reader",
            cache.blocks_readahead);
    counter("helium_compute_cache_blocks_filled_total", "Blocks written into the cache", cache.blocks_filled);
    counter("helium_compute_cache_fills_void_total",
            "Fetched blocks that were discarded because they changed during "
            "the fetch",
            cache.fills_discarded);
    counter("helium_compute_cache_fetch_errors_total", "Fetches that failed", cache.fetch_errors);
    counter("helium_compute_cache_hits_total", "Blocks that PostgreSQL read from the cache without a fetch",
            cache.hits);
    counter("helium_compute_cache_misses_total", "Blocks that had to be fetched when PostgreSQL read them",
            cache.misses);
    families.push_back(histogram_family("helium_compute_cache_fetch_seconds",
                                        "Time that processes waited for block fetches", cache.fetches));
    for (size_t i = 0; i < vfs::kWaitKindNames.size(); ++i) {
      const auto kind = static_cast<vfs::WaitKind>(i);
      const auto oldest = std::ranges::find(cache.waits, kind, &vfs::ProcessWait::kind);
      gauge(fmt::format("helium_compute_{}_waiters", vfs::kWaitKindNames[i]).c_str(),
            "Processes that are currently waiting",
            static_cast<double>(std::ranges::count(cache.waits, kind, &vfs::ProcessWait::kind)));
      gauge(fmt::format("helium_compute_{}_longest_wait_seconds", vfs::kWaitKindNames[i]).c_str(),
            "Longest wait among the processes that are "
            "currently waiting",
            oldest == cache.waits.end() ? 0 : oldest->seconds);
    }
    gauge("helium_compute_cache_arena_bytes", "Shared memory in use for block states",
          static_cast<double>(cache.arena_bytes_used));
    gauge("helium_compute_cache_budget_bytes", "Disk space that the cache may use",
          static_cast<double>(cache.budget_bytes));
    gauge("helium_compute_cache_size_bytes", "Disk space that the cache uses", static_cast<double>(cache.size_bytes));
    gauge("helium_compute_cache_present_bytes", "Size of the blocks in the cache",
          static_cast<double>(cache.present_bytes));
    for (size_t i = 0; i < cache.unevictable_bytes.size(); ++i)
      gauge(fmt::format("helium_compute_cache_staying_{}_bytes", vfs::kUnevictableReasons[i]).c_str(),
            "Size of the blocks that cannot be evicted for this"
            " reason",
            static_cast<double>(cache.unevictable_bytes[i]));
    gauge("helium_compute_cache_unstored_bytes", "Size of the written blocks that storage has not confirmed yet",
          static_cast<double>(cache.unstored_bytes));
    gauge("helium_compute_cache_residue_bytes",
          "Memory used for data of evicted blocks that WAL redo would not "
          "restore",
          static_cast<double>(cache.residue_bytes));
    counter("helium_compute_cache_blocks_evicted_total", "Blocks evicted from the cache", cache.blocks_evicted);
    counter("helium_compute_cache_blocks_evicted_unsettled_total",
            "Blocks evicted while the transactions that wrote "
            "them were running",
            cache.blocks_evicted_unsettled);
    counter("helium_compute_cache_blocks_carried_total",
            "Pages of index builds that were written to WAL so that they"
            " could be evicted",
            cache.blocks_sent);
    counter("helium_compute_cache_room_waits_total", "Times that a writer waited for free space in the cache",
            cache.space_waits);
    counter("helium_compute_cache_samples_total", "Samples of the write clock", cache.samples);
    counter("helium_compute_cache_horizons_total", "Write clock samples that the pageserver has caught up with",
            cache.horizons);
    counter("helium_compute_cache_chunks_folded_total", "Chunks of absent blocks whose memory was released",
            cache.chunks_folded);
    gauge("helium_compute_cache_adopted_bytes", "Size of the saved cache that a warm start reused",
          static_cast<double>(cache.adopted_bytes));
    counter("helium_compute_cache_blocks_prewarmed_total", "Hot blocks of an earlier run that prewarm fetched",
            cache.prewarm.fetched);
    if (cache.stress_compared != 0) {
      counter("helium_compute_cache_stress_compared_total", "Blocks compared with storage at eviction",
              cache.stress_compared);
      counter("helium_compute_cache_stress_differences_total", "Blocks that differed from storage at eviction",
              cache.stress_differences);
    }
    counter("helium_compute_wal_writes_total", "Writes by PostgreSQL to pg_wal", cache.wal_writes);
    const vfs::WalChannel::Counts wal = compute_run->cache()->wal().counts();
    counter("helium_compute_wal_syncs_total", "Syncs of pg_wal by PostgreSQL", wal.syncs);
    counter("helium_compute_wal_spins_total", "WAL syncs that spun on an idle core instead of sleeping", wal.spins);
    counter("helium_compute_wal_spins_in_vain_total", "WAL syncs whose spin timed out", wal.spin_timeouts);

    if (const auto* replica = dynamic_cast<const ReplicaWal*>(&compute_run->role())) {
      const ReplicaWal::Progress standby = replica->progress();
      gauge("helium_compute_standby_connected", "1 while the standby is connected to a safekeeper",
            standby.safekeeper_id != 0);
      gauge("helium_compute_standby_replayed_lsn", "End of the last record replayed",
            static_cast<double>(standby.replayed_lsn.bytes()));
      gauge("helium_compute_standby_lag_bytes", "Committed WAL that is not replayed",
            static_cast<double>(standby.commit_lsn - standby.replayed_lsn));
      gauge("helium_compute_standby_lag_seconds", "Age of the oldest committed WAL that is not replayed",
            standby.lag.count());
    }
    const PrimaryWal* primary = compute_run->primary();
    if (primary == nullptr) return families;
    gauge("helium_compute_term", "Term of this primary", static_cast<double>(primary->term()));
    gauge("helium_compute_shipped_lsn", "End of the last record sent to the safekeepers",
          static_cast<double>(primary->shipped_lsn().bytes()));
    gauge("helium_compute_commit_lsn", "LSN up to which a majority of the safekeepers has flushed WAL",
          static_cast<double>(primary->commit_lsn().bytes()));
    gauge("helium_compute_commit_lag_bytes",
          "WAL that was sent but is not yet flushed by a majority of the "
          "safekeepers",
          static_cast<double>(lag_in_bytes(primary->commit_lsn(), primary->shipped_lsn())));
    const Backpressure pressure = primary->throttle()->pressure();
    for (const LagKind kind : kLagKinds) {
      if (!pressure.positions[kind].is_valid()) continue;
      gauge(fmt::format("helium_compute_{}_lag_bytes", kLagNames[kind]).c_str(),
            "Lag of the pageserver in bytes of committed WAL", static_cast<double>(pressure.lag_bytes[kind]));
    }
    gauge("helium_compute_backpressure_delay_seconds", "Current backpressure delay per megabyte of WAL",
          pressure.delay_per_mb.count());
    add("helium_compute_backpressure_seconds_total", "Total time that backpressure has delayed WAL",
        prometheus::MetricType::Counter, primary->throttle()->waited().count());
    return families;
  }

 private:
  const Compute& compute_;
};

void add_warm_start_status(json& body, const ComputeRun& compute_run) {
  constexpr const char* kStates[] = {"none", "running", "done", "full"};
  const vfs::CacheMetrics cache = compute_run.cache()->metrics();
  body["start"] = {{"warm", compute_run.why_cold().empty()},
                   {"why_cold", compute_run.why_cold()},
                   {"adopted_bytes", cache.adopted_bytes}};
  body["start"]["steps_ms"] = {{"elected", compute_run.phases().elected_ms},
                               {"bootstrapped", compute_run.phases().bootstrapped_ms},
                               {"prepared", compute_run.phases().prepared_ms}};
  body["prewarm"] = {{"state", kStates[static_cast<size_t>(cache.prewarm.state)]},
                     {"listed_blocks", cache.prewarm.listed},
                     {"done_blocks", cache.prewarm.done},
                     {"fetched_blocks", cache.prewarm.fetched}};
}

void add_cache_status(json& body, const vfs::CacheMetrics& cache) {
  json unevictable;
  for (size_t i = 0; i < cache.unevictable_bytes.size(); ++i)
    unevictable[std::string(vfs::kUnevictableReasons[i])] = cache.unevictable_bytes[i];
  body["cache"] = {{"budget_bytes", cache.budget_bytes},
                   {"size_bytes", cache.size_bytes},
                   {"present_bytes", cache.present_bytes},
                   {"staying_bytes", unevictable},
                   {"unstored_bytes", cache.unstored_bytes},
                   {"stalled", cache.is_stalled},
                   {"oldest_virtualxid", cache.oldest_virtual_xid},
                   {"hits", cache.hits},
                   {"misses", cache.misses},
                   {"fetches", cache.fetches.count()},
                   {"fetch_p50_seconds", micros_to_seconds(cache.fetches.percentile_micros(50))},
                   {"fetch_p99_seconds", micros_to_seconds(cache.fetches.percentile_micros(99))},
                   {"fetch_max_seconds", micros_to_seconds(cache.fetches.longest_micros)}};
  json& waits = body["waits"] = json::array();
  for (const vfs::ProcessWait& wait : cache.waits)
    waits.push_back({{"pid", wait.pid}, {"for", wait.description}, {"seconds", wait.seconds}});
}

json backpressure_json(const WalThrottle& throttle, const ByLag<LagLimit>& limits) {
  const Backpressure pressure = throttle.pressure();
  json out{{"slowed_by", pressure.slowed_by() ? json(pressure.slowed_by()) : json()},
           {"delay_seconds_per_mb", pressure.delay_per_mb.count()},
           {"waited_seconds", throttle.waited().count()}};
  for (const LagKind kind : kLagKinds) {
    const bool is_known = pressure.positions[kind].is_valid(), is_off = limits[kind].is_off();
    out[kLagNames[kind]] = {{"lsn", is_known ? json(to_string(pressure.positions[kind])) : json()},
                            {"lag_bytes", is_known ? json(pressure.lag_bytes[kind]) : json()},
                            {"soft_bytes", is_off ? json() : json(limits[kind].soft_bytes)},
                            {"hard_bytes", is_off ? json() : json(limits[kind].hard_bytes)}};
  }
  return out;
}

void add_primary_status(json& body, const PrimaryWal& primary, const EndpointSpec& spec) {
  body["term"] = primary.term();
  body["shipped_lsn"] = to_string(primary.shipped_lsn());
  body["lsn"] = to_string(primary.commit_lsn());
  json members = json::array();
  for (const auto& member : primary.safekeepers()) {
    members.push_back({{"id", member.id}, {"connected", member.connected}, {"flush_lsn", to_string(member.flush_lsn)}});
    if (member.flush_lsn.is_valid())
      members.back()["lag_bytes"] = lag_in_bytes(member.flush_lsn, primary.shipped_lsn());
  }
  body["safekeepers"] = members;
  if (const WalThrottle* throttle = primary.throttle())
    body["backpressure"] = backpressure_json(*throttle, spec.lag_limits);
}

void add_read_only_status(json& body, const WalRole& role) {
  if (const auto* static_wal = dynamic_cast<const StaticWal*>(&role)) {
    body["lsn"] = to_string(role.read_lsn());
    body["lease_valid_until"] = static_wal->lease().valid_until();
  } else if (const auto* replica = dynamic_cast<const ReplicaWal*>(&role)) {
    const ReplicaWal::Progress progress = replica->progress();
    body["lsn"] = to_string(progress.replayed_lsn);
    body["lease_valid_until"] = replica->lease().valid_until();
    body["standby"] = {{"commit_lsn", to_string(progress.commit_lsn)},
                       {"received_lsn", to_string(progress.received_lsn)},
                       {"lag_bytes", progress.commit_lsn - progress.replayed_lsn},
                       {"lag_seconds", progress.lag.count()},
                       {"safekeeper", progress.safekeeper_id != 0 ? json(progress.safekeeper_id) : json()},
                       {"feedback", progress.feedback},
                       {"feedback_xmin", progress.feedback_xmin},
                       {"feedback_term", progress.feedback_term}};
  }
}

std::string status_json(const Compute& compute) {
  const EndpointSpec& spec = compute.spec();
  const Compute::State state = compute.state();
  json body = {
      {"status", std::string(to_string(state.status))},
      {"endpoint", spec.name},
      {"mode", mode_name(spec.mode)},
      {"tenant_id", to_string(spec.timeline.tenant)},
      {"timeline_id", to_string(spec.timeline.timeline)},
      {"pg_version", spec.pg_version},
      {"pg_port", spec.pg_address.port},
      {"listens_on_tcp", !spec.pg_address.host.empty()},
      {"pid", ::getpid()},
      {"postgres_pid", state.postgres_pid},
      {"restarts", state.restarts},
      {"start_milliseconds", state.start_milliseconds},
      // Anyone may request the status without a token. So with authentication on, return only the error's first line.
      // The other lines come from PostgreSQL's log, which may contain users' statements.
      {"error", auth::is_enabled() ? state.error.substr(0, state.error.find('\n')) : state.error},
      {"notices", state.notices},
      {"commit_wait_seconds", state.waits.commit_wait_seconds},
      {"page_wait_seconds", state.waits.page_wait_seconds},
      {"login_wait_seconds", state.waits.login_wait_seconds},
  };
  if (state.status == ComputeStatus::kStopping) {
    std::chrono::duration<double> stalled = std::chrono::steady_clock::now() - state.stop_progress_at;
    if (compute.is_saving()) stalled -= kSaveTimeout;
    body["stop_stalled_seconds"] = std::max(stalled.count(), 0.0);
  }
  if (const std::shared_ptr<ComputeRun> compute_run = compute.current_run()) {
    if (compute_run->cache() != nullptr) add_warm_start_status(body, *compute_run);
    body["start_lsn"] = to_string(compute_run->role().start_lsn());
    for (const auto& [pageserver, is_connected] : compute_run->shards())
      body["shards"].push_back({{"address", to_string(pageserver)}, {"connected", is_connected}});
    body["pageserver"] = body["shards"][0];
    if (compute_run->cache() != nullptr) add_cache_status(body, compute_run->cache()->metrics());
    body["waiting_for"] = describe(compute_run->waits());
    if (const PrimaryWal* primary = compute_run->primary()) add_primary_status(body, *primary, spec);
    add_read_only_status(body, compute_run->role());
  }
  return body.dump();
}

http::Response stop(Compute& compute, const http::Request& request) {
  const auto mode = request.query.find("mode");
  StopMode stop_mode = StopMode::kFast;
  if (mode != request.query.end() && mode->second == "immediate") {
    stop_mode = StopMode::kImmediate;
  } else if (mode != request.query.end() && mode->second != "fast") {
    return http::error_response({ErrorCode::kInvalid, fmt::format("invalid stop mode '{}': it must be fast or "
                                                                  "immediate",
                                                                  mode->second)});
  }
  compute.request_stop(stop_mode);
  const bool ended = compute.wait_ended(std::chrono::duration_cast<std::chrono::milliseconds>(kStopWait));
  if (!ended)
    return http::error_response(
        {.code = ErrorCode::kTimeout, .message = "PostgreSQL is still stopping", .hint = "Try mode=immediate."});
  json body{{"status", "stopped"}};
  if (const std::string reason = compute.state().unclean_stop; !reason.empty()) body["unclean"] = reason;
  return {200, body.dump()};
}

http::Response verify(Compute& compute, VerifyProgress& progress) {
  const std::shared_ptr<ComputeRun> compute_run = compute.current_run();
  if (!compute_run || compute.state().status != ComputeStatus::kRunning) {
    return http::error_response({ErrorCode::kUnavailable, "the compute is not running"});
  }
  if (compute_run->primary() == nullptr)
    return http::error_response({ErrorCode::kInvalid, "only a primary's pages can be verified"});
  Result<VerifyReport> report = verify_pages(*compute_run, compute.spec(), progress);
  if (!report) return http::error_response(report.error());
  return {200, to_json(*report)};
}

Result<std::string> change_and_list_catalog(const Compute& compute, AgentSession& session,
                                            std::optional<std::string_view> changes) {
  if (compute.state().status != ComputeStatus::kRunning)
    return fail(ErrorCode::kUnavailable, "the compute is not running");
  if (!changes) return session.run(catalog_json);
  HELIUM_ASSIGN(PgConnection connection, connect_without_logging(compute.spec().pg_address));
  HELIUM_TRY(change_catalog(compute.spec(), connection, *changes));
  return catalog_json(connection);
}

void add_catalog_routes(http::Server& server, const Compute& compute, AgentSession& session) {
  const auto respond = [&](std::optional<std::string_view> changes) {
    Result<std::string> catalog = change_and_list_catalog(compute, session, changes);
    if (catalog) return http::Response{200, *catalog};
    // Report a failed query as retryable, because the endpoint may be suspending.
    if (catalog.error().code == ErrorCode::kInternal) catalog.error().code = ErrorCode::kUnavailable;
    return http::error_response(catalog.error());
  };
  server.route("GET", "/v1/catalog", [respond](const http::Request&) { return respond(std::nullopt); });
  server.route("POST", "/v1/catalog", [respond](const http::Request& request) { return respond(request.body); });
}

// Returns PostgreSQL's counters, with those of the local cache, and the lag of a standby or of the pageserver's ingest.
Result<std::string> read_all_counters(const Compute& compute, PgConnection& connection) {
  HELIUM_ASSIGN(const std::string text, read_counters(connection));
  json counters = try_parse_json(text);
  const std::shared_ptr<ComputeRun> compute_run = compute.current_run();
  if (!counters.is_object() || !compute_run || compute_run->cache() == nullptr) return text;
  std::vector<pid_t> pids = counters.value("pids", std::vector<pid_t>());
  counters.erase("pids");
  pids.insert(pids.begin(), {::getpid(), compute.state().postgres_pid});
  const ProcessUsage usage = measure_processes(pids);
  counters.update({{"cpu_seconds", usage.cpu_seconds}, {"memory_bytes", usage.memory_bytes}});
  const vfs::CacheMetrics cache = compute_run->cache()->metrics();
  counters.update({{"cache_hits", cache.hits}, {"cache_misses", cache.misses}});
  if (const auto* replica = dynamic_cast<const ReplicaWal*>(&compute_run->role())) {
    const ReplicaWal::Progress progress = replica->progress();
    counters["lag_bytes"] = lag_in_bytes(progress.replayed_lsn, progress.commit_lsn);
  } else if (const PrimaryWal* primary = compute_run->primary(); primary != nullptr && primary->throttle() != nullptr) {
    const Backpressure pressure = primary->throttle()->pressure();
    if (pressure.positions[kReceivedLag].is_valid()) counters["lag_bytes"] = pressure.lag_bytes[kReceivedLag];
  }
  return counters.dump();
}

void add_statistics_routes(http::Server& server, const Compute& compute, AgentSession& session) {
  const auto add = [&](const std::string& topic, std::function<Result<std::string>(PgConnection&)> read) {
    server.route("GET", "/v1/statistics/" + topic, [&compute, &session, read](const http::Request&) {
      if (compute.state().status != ComputeStatus::kRunning)
        return http::error_response({ErrorCode::kUnavailable, "the compute is not running"});
      const Result<std::string> body = session.run(read);
      // Report a failed query as retryable, because the endpoint may be suspending.
      return body ? http::Response{200, *body} : http::error_response({ErrorCode::kUnavailable, body.error().message});
    });
  };
  add("counters", [&compute](PgConnection& connection) { return read_all_counters(compute, connection); });
  add("sessions", read_sessions);
  add("queries", read_slow_queries);
}

void add_suspend_routes(http::Server& server, SuspendController& suspend_controller) {
  server.route("PUT", "/v1/suspend_timeout", [&suspend_controller](const http::Request& request) {
    const Result<double> seconds = parse_suspend_timeout(request.body);
    if (!seconds) return http::error_response(seconds.error());
    suspend_controller.set_suspend_timeout(*seconds);
    return http::Response{200, "{}"};
  });
  server.route("POST", "/v1/sleep", [&suspend_controller](const http::Request&) {
    suspend_controller.try_suspend_now();
    return http::Response{200, "{}"};
  });
  server.route("POST", "/v1/resume/:digest", [&suspend_controller](const http::Request& request) {
    const Status resumed = suspend_controller.resume(request.params.at("digest"));
    return resumed ? http::Response{200, "{}"} : http::error_response(resumed.error());
  });
  server.route("GET", "/v1/activity", [&suspend_controller](const http::Request&) {
    const IdleTracker activity = suspend_controller.activity();
    const double seconds = std::chrono::duration<double>(activity.idle()).count();
    return http::Response{200, json{{"idle_seconds", seconds}, {"keeps_awake", activity.keeps_awake()}}.dump()};
  });
}

}  // namespace

std::shared_ptr<prometheus::Registry> make_metrics(const Compute& compute) {
  return std::make_shared<ComputeMetrics>(compute);
}

void add_routes(http::Server& server, Compute& compute, SuspendController& suspend_controller) {
  server.set_status([&compute] { return status_json(compute); });
  server.route("POST", "/v1/stop", [&compute](const http::Request& request) { return stop(compute, request); });
  add_catalog_routes(server, compute, suspend_controller.session());
  add_statistics_routes(server, compute, suspend_controller.session());
  add_suspend_routes(server, suspend_controller);
  server.route("PUT", "/v1/pageserver", [&compute](const http::Request& request) {
    const Result<ShardRoutes> routes = parse_shard_routes(request.body);
    if (!routes) return http::error_response(routes.error());
    Result<std::vector<HostPort>> apis = parse_addresses(request.body, "pageserver_apis");
    if (!apis) return http::error_response(apis.error());
    if (const Status updated = compute.update_routes(*routes); !updated) return http::error_response(updated.error());
    if (!apis->empty()) compute.peers().set_pageserver_apis(std::move(*apis));
    return http::Response{200, "{}"};
  });
  server.route("PUT", "/v1/cache_share", [&compute](const http::Request& request) {
    const json body = try_parse_json(request.body);
    const auto bytes = body.find("bytes");
    if (bytes == body.end() || !bytes->is_number_unsigned())
      return http::error_response(
          {ErrorCode::kInvalid, "the field 'bytes' must be a whole number that is not negative"});
    if (const auto compute_run = compute.current_run(); compute_run && compute_run->cache() != nullptr)
      compute_run->cache()->set_share(bytes->get<uint64_t>());
    return http::Response{200, "{}"};
  });
  server.route("PUT", "/v1/primary", [&compute](const http::Request& request) {
    Result<std::vector<HostPort>> apis = parse_addresses(request.body, "primary_apis");
    if (!apis) return http::error_response(apis.error());
    compute.peers().set_primary_apis(std::move(*apis));
    return http::Response{200, "{}"};
  });
  server.route("PUT", "/v1/standbys", [&compute](const http::Request& request) {
    Result<std::vector<HostPort>> apis = parse_addresses(request.body, "standby_apis");
    if (!apis) return http::error_response(apis.error());
    compute.peers().set_standby_apis(std::move(*apis));
    return http::Response{200, "{}"};
  });
  const auto progress = std::make_shared<VerifyProgress>();
  server.route("POST", "/v1/verify", [&compute, progress](const http::Request&) { return verify(compute, *progress); });
  server.route("GET", "/v1/verify", [progress](const http::Request&) {
    return http::Response{200, json{{"round", progress->round.load()},
                                    {"blocks_done", progress->blocks_done.load()},
                                    {"blocks_all", progress->blocks_all.load()}}
                                   .dump()};
  });
}

}  // namespace helium::agent
