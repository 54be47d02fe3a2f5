#include "pageserver/server/scraped_metrics.h"

#include <prometheus/metric_family.h>

#include <bit>
#include <limits>

#include "pageserver/layer/files/layer_bytes.h"
#include "pageserver/layer/files/version_cache.h"
#include "pageserver/metrics.h"
#include "pageserver/tenant/secondaries.h"

namespace helium::pageserver {
namespace {

using prometheus::ClientMetric;
using prometheus::MetricType;

// `split` tells a shard from one with the same number that a canceled split has left.
std::vector<ClientMetric::Label> shard_labels(const ShardId& id) {
  return {
      {"tenant_id", to_string(id.tenant)}, {"shard", std::to_string(id.number)}, {"split", std::to_string(id.split)}};
}

struct MetricsBuilder {
  std::vector<prometheus::MetricFamily>& families;

  ClientMetric& add(std::string_view name, const char* help, MetricType type) {
    const auto known = std::ranges::find(families, name, &prometheus::MetricFamily::name);
    if (known != families.end()) return known->metric.emplace_back();
    return families.emplace_back(prometheus::MetricFamily{std::string(name), help, type, {{}}}).metric.back();
  }
  void add_value(std::string_view name, const char* help, uint64_t value,
                 std::vector<ClientMetric::Label> labels = {}) {
    ClientMetric& metric = add(name, help, name.ends_with("_total") ? MetricType::Counter : MetricType::Gauge);
    metric.counter.value = metric.gauge.value = static_cast<double>(value);
    metric.label = std::move(labels);
  }
  // Adds a histogram. counts[n] is the number of observations of the value n, and the last element includes all higher
  // values.
  void add_histogram(std::string_view name, const char* help, std::span<const std::atomic<uint64_t>> counts) {
    ClientMetric::Histogram& histogram = add(name, help, MetricType::Histogram).histogram;
    for (size_t n = 0; n < counts.size(); ++n) {
      const uint64_t count = counts[n];
      histogram.sample_count += count;
      histogram.sample_sum += static_cast<double>(n * count);
      if (n + 1 == counts.size())
        histogram.bucket.push_back({histogram.sample_count, std::numeric_limits<double>::infinity()});
      else if (n <= 18 || std::has_single_bit(n))
        histogram.bucket.push_back({histogram.sample_count, static_cast<double>(n)});
    }
  }

  // Returns the bytes that the shard has on the local disk.
  uint64_t add_shard_metrics(const ShardId& id, const std::vector<TimelineEntry>& entries) {
    ShardStatus status;
    for (const TimelineEntry& entry : entries) {
      if (!entry.timeline) continue;
      add_timeline_metrics(*entry.timeline);
      status.add(entry.report(), entry.receiver->known_commit_lsn());
    }
    const std::vector<ClientMetric::Label> labels = shard_labels(id);
    add_value("pageserver_shard_bytes", "Size of the shard's layer files", status.physical_bytes, labels);
    add_value("pageserver_shard_unfiltered_bytes", "Size of the layer files that still have blocks of other shards",
              status.unfiltered_bytes, labels);
    add_value("pageserver_shard_lag_bytes", "Committed WAL that the shard has not ingested, on its slowest timeline",
              status.lag_bytes, labels);
    return status.resident_bytes;
  }

  void add_timeline_metrics(const Timeline& timeline) {
    const layer::StoreStats stats = timeline.store()->stats();
    std::vector<ClientMetric::Label> labels = shard_labels(timeline.shard_id());
    labels.push_back({"timeline_id", to_string(timeline.id().timeline)});
    add_value("pageserver_last_record_lsn", "End LSN of the last ingested record, in bytes",
              timeline.last_record_lsn().bytes(), labels);
    add_value("pageserver_disk_consistent_lsn", "LSN up to which data is durable on the local disk, in bytes",
              timeline.disk_consistent_lsn().bytes(), labels);
    add_value("pageserver_remote_consistent_lsn", "LSN up to which data is uploaded to the object store, in bytes",
              timeline.store()->remote().uploaded_lsn().bytes(), labels);
    add_value("pageserver_oldest_lsn", "Oldest LSN within the retention period, in bytes",
              timeline.oldest_lsn().bytes(), labels);
    add_value("pageserver_open_layer_bytes", "Memory used by the open in-memory layer", stats.open_bytes, labels);
    add_value("pageserver_frozen_layers", "Frozen in-memory layers that wait to be flushed", stats.frozen_layers,
              labels);
    add_value("pageserver_level0_layers", "Level 0 delta layer files, which wait for compaction", stats.level0_layers,
              labels);
    add_value("pageserver_delta_layers", "Delta layer files", stats.delta_layers, labels);
    add_value("pageserver_image_layers", "Image layer files", stats.image_layers, labels);
    add_value("pageserver_layer_file_bytes", "Size of all layer files", stats.layer_file_bytes, labels);
  }

  void add_secondary_metrics(const Secondaries& secondaries) {
    const std::vector<SecondaryStatus> all = secondaries.list();
    uint64_t warm = 0, wanted_bytes = 0, resident_bytes = 0;
    for (const SecondaryStatus& each : all) {
      warm += each.is_warm;
      wanted_bytes += each.wanted_bytes;
      resident_bytes += each.resident_bytes;
    }
    add_value("pageserver_secondaries", "Tenants of which this pageserver is a secondary", all.size());
    add_value("pageserver_warm_secondaries", "Secondaries that have all of their heat map that fits on the disk", warm);
    add_value("pageserver_secondary_wanted_bytes", "Bytes of layer files that the secondaries' heat maps list",
              wanted_bytes);
    add_value("pageserver_secondary_resident_bytes", "Bytes of layer files that the secondaries have on the local disk",
              resident_bytes);
    add_value("pageserver_secondary_downloaded_bytes_total",
              "Bytes of layer files that the secondaries have downloaded", secondaries.downloaded_bytes());
  }

  void add_process_metrics(const TenantsOptions& options) {
    const layer::CacheStats cache = options.store.version_cache->stats();
    const layer::StoreCounters& counters = *options.store.counters;
    const layer::DiskBudget& budget = *options.store.disk_budget;
    add_value("pageserver_page_cache_hits", "Hits in the version cache", cache.hits);
    add_value("pageserver_page_cache_misses", "Misses in the version cache", cache.misses);
    add_histogram("pageserver_read_files", "Layer files searched per read of one key", counters.reads_by_files);
    if (const auto& metrics = options.timeline.metrics)
      add_histogram("pageserver_read_records", "WAL records replayed per page read", metrics->pages_by_records());
    add_value("pageserver_flushed_bytes_total", "Bytes of layer files written by flushes", counters.flushed_bytes);
    add_value("pageserver_compacted_bytes_total", "Bytes of layer files written by compaction jobs",
              counters.compacted_bytes);
    add_value("pageserver_jobs_total", "Compaction jobs completed", counters.jobs);
    add_value("pageserver_job_errors_total", "Compaction jobs that failed", counters.job_errors);
    add_value("pageserver_uploaded_bytes_total", "Bytes of layer files uploaded to the object store",
              counters.uploaded_bytes);
    add_value("pageserver_upload_errors_total", "Uploads to the object store that failed", counters.upload_errors);
    add_value("pageserver_fetched_bytes_total", "Bytes of layer files downloaded from the object store",
              budget.fetched_bytes());
    add_value("pageserver_evictions_total", "Layer files evicted from the local disk", budget.evictions());
    add_value("pageserver_resident_bytes", "Bytes of layer files on the local disk", budget.used_bytes());
  }
};

}  // namespace

void append_scraped_metrics(const Tenants& tenants, std::vector<prometheus::MetricFamily>& families) {
  MetricsBuilder builder{families};
  uint64_t broken_tenants = 0, unattached_tenants = 0, broken_timelines = 0;
  std::map<TenantId, uint64_t> disk_bytes;
  for (const auto& tenant : tenants.tenants()) {
    if (!tenant->check_active()) ++(tenant->is_broken() ? broken_tenants : unattached_tenants);
    const std::vector<TimelineEntry> entries = tenant->timelines();
    for (const TimelineEntry& entry : entries) broken_timelines += !entry.timeline;
    disk_bytes[tenant->id()] += builder.add_shard_metrics(tenant->shard_id(), entries);
  }
  for (const auto& [id, bytes] : disk_bytes) TenantAccount::of(id)->set(Resource::kDiskBytes, bytes);
  for (const ResourceUse& use : largest_users()) {
    builder.add_value(use.is_total ? "pageserver_tenant_usage_total" : "pageserver_tenant_usage",
                      "The use of each resource by its ten largest users", use.amount,
                      {{"resource", use.resource}, {"tenant_id", to_string(use.tenant)}});
  }
  builder.add_value("pageserver_broken_tenants", "Tenants that could not be loaded", broken_tenants);
  builder.add_value("pageserver_unattached_tenants",
                    "Tenants that wait for the object store, or that another pageserver "
                    "has taken over",
                    unattached_tenants);
  builder.add_value("pageserver_broken_timelines", "Timelines that could not be loaded", broken_timelines);
  builder.add_secondary_metrics(tenants.secondaries());
  builder.add_process_metrics(tenants.options());
}

}  // namespace helium::pageserver
