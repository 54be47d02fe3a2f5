#include "pageserver/server/scraped_metrics.h"

#include <prometheus/metric_family.h>

#include <bit>
#include <limits>

#include "pageserver/layer/files/layer_bytes.h"
#include "pageserver/layer/files/version_cache.h"
#include "pageserver/metrics.h"

namespace helium::pageserver {
namespace {

using prometheus::ClientMetric;
using prometheus::MetricType;

struct Scrape {
  std::vector<prometheus::MetricFamily>& families;

  ClientMetric& add(std::string_view name, const char* help, MetricType type) {
    const auto known = std::ranges::find(families, name, &prometheus::MetricFamily::name);
    if (known != families.end()) return known->metric.emplace_back();
    return families.emplace_back(prometheus::MetricFamily{std::string(name), help, type, {{}}}).metric.back();
  }
  void value(std::string_view name, const char* help, uint64_t value, std::vector<ClientMetric::Label> labels = {}) {
    ClientMetric& metric = add(name, help, name.ends_with("_total") ? MetricType::Counter : MetricType::Gauge);
    metric.counter.value = metric.gauge.value = static_cast<double>(value);
    metric.label = std::move(labels);
  }
  // Adds a histogram. counts[n] is the number of observations of the value n, and the last element includes all higher
  // values.
  void histogram(std::string_view name, const char* help, std::span<const std::atomic<uint64_t>> counts) {
    ClientMetric::Histogram& histogram = add(name, help, MetricType::Histogram).histogram;
    for (size_t n = 0; n < counts.size(); ++n) {
      const uint64_t count = counts[n];
      histogram.sample_count += count;
      histogram.sample_sum += static_cast<double>(n * count);
      if (n + 1 == counts.size()) histogram.bucket.push_back({histogram.sample_count, std::numeric_limits<double>::infinity()});
      else if (n <= 18 || std::has_single_bit(n)) histogram.bucket.push_back({histogram.sample_count, static_cast<double>(n)});
    }
  }

  void timeline(const Timeline& timeline) {
    const layer::StoreStats stats = timeline.store()->stats();
    const std::vector<ClientMetric::Label> of = {{"tenant_id", to_string(timeline.id().tenant)},
                                                 {"timeline_id", to_string(timeline.id().timeline)}};
    value("pageserver_last_record_lsn", "End LSN of the last ingested record, in bytes", timeline.last_record_lsn().bytes(), of);
    value("pageserver_disk_consistent_lsn", "LSN up to which data is durable on the local disk, in bytes", timeline.disk_consistent_lsn().bytes(), of);
    value("pageserver_remote_consistent_lsn", "LSN up to which data is uploaded to the object store, in bytes",
          timeline.store()->remote().uploaded_lsn().bytes(), of);
    value("pageserver_oldest_lsn", "Oldest LSN within the retention period, in bytes", timeline.oldest_lsn().bytes(), of);
    value("pageserver_open_layer_bytes", "Memory used by the open in-memory layer", stats.open_bytes, of);
    value("pageserver_frozen_layers", "Frozen in-memory layers that wait to be flushed", stats.frozen_layers, of);
    value("pageserver_level0_layers", "Level 0 delta layer files, which wait for compaction", stats.level0_layers, of);
    value("pageserver_delta_layers", "Delta layer files", stats.delta_layers, of);
    value("pageserver_image_layers", "Image layer files", stats.image_layers, of);
    value("pageserver_layer_file_bytes", "Size of all layer files", stats.layer_file_bytes, of);
  }

  void process(const TenantsOptions& options) {
    const layer::CacheStats cache = options.store.versions->stats();
    const layer::StoreCounters& counters = *options.store.counters;
    const layer::DiskBudget& budget = *options.store.budget;
    value("pageserver_page_cache_hits", "Hits in the version cache", cache.hits);
    value("pageserver_page_cache_misses", "Misses in the version cache", cache.misses);
    histogram("pageserver_read_files", "Layer files searched per read of one key", counters.reads_by_files);
    if (const auto& metrics = options.timeline.metrics)
      histogram("pageserver_read_records", "WAL records replayed per page read", metrics->pages_by_records());
    value("pageserver_flushed_bytes_total", "Bytes of layer files written by flushes", counters.flushed_bytes);
    value("pageserver_compacted_bytes_total", "Bytes of layer files written by compaction jobs", counters.compacted_bytes);
    value("pageserver_jobs_total", "Compaction jobs completed", counters.jobs);
    value("pageserver_job_errors_total", "Compaction jobs that failed", counters.job_errors);
    value("pageserver_uploaded_bytes_total", "Bytes of layer files uploaded to the object store", counters.uploaded_bytes);
    value("pageserver_upload_errors_total", "Uploads to the object store that failed", counters.upload_errors);
    value("pageserver_fetched_bytes_total", "Bytes of layer files downloaded from the object store", budget.fetched_bytes());
    value("pageserver_evictions_total", "Layer files evicted from the local disk", budget.evictions());
    value("pageserver_resident_bytes", "Bytes of layer files on the local disk", budget.used_bytes());
  }
};

}  // namespace

void append_scraped_metrics(const Tenants& tenants, std::vector<prometheus::MetricFamily>& families) {
  Scrape scrape{families};
  uint64_t broken_tenants = 0, unattached_tenants = 0, broken_timelines = 0;
  for (const auto& tenant : tenants.tenants()) {
    if (!tenant->check_active()) ++(tenant->is_broken() ? broken_tenants : unattached_tenants);
    for (const TimelineEntry& entry : tenant->timelines()) {
      if (entry.timeline) scrape.timeline(*entry.timeline);
      else ++broken_timelines;
    }
  }
  scrape.value("pageserver_broken_tenants", "Tenants that could not be loaded", broken_tenants);
  scrape.value("pageserver_unattached_tenants", "Tenants that wait for the object store, or that another pageserver "
                                                "has taken over",
               unattached_tenants);
  scrape.value("pageserver_broken_timelines", "Timelines that could not be loaded", broken_timelines);
  scrape.process(tenants.options());
}

}  // namespace helium::pageserver
