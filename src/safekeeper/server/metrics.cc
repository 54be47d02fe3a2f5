#include "safekeeper/server/metrics.h"

#include <prometheus/counter.h>
#include <prometheus/gauge.h>
#include <prometheus/histogram.h>
#include <prometheus/metric_family.h>
#include <prometheus/registry.h>

#include <algorithm>
#include <map>

#include "common/base/threads/mutex.h"
#include "common/base/accounts/tenant_account.h"

namespace helium::safekeeper {
namespace {

using Positions = Metrics::TimelinePositions;

// Builds the per-timeline metrics at each scrape, so that a deleted timeline leaves no stale series.
class PositionsRegistry : public prometheus::Registry {
 public:
  void set_source(std::function<std::vector<Positions>()> source) {
    const MutexLock lock(mutex_);
    source_ = std::move(source);
  }

  std::vector<prometheus::MetricFamily> Collect() const override {
    std::vector<prometheus::MetricFamily> all = prometheus::Registry::Collect();
    const MutexLock lock(mutex_);
    if (!source_) return all;
    std::vector<Positions> timelines = source_();
    const size_t count = timelines.size();
    keep_most_recent(timelines);
    const auto add = [&](const char* name, const char* help, auto value) {
      all.push_back({name, help, prometheus::MetricType::Gauge, {}});
      for (const Positions& timeline : timelines) {
        prometheus::ClientMetric metric;
        metric.label = {{"tenant_id", to_string(timeline.id.tenant)}, {"timeline_id", to_string(timeline.id.timeline)}};
        metric.gauge.value = static_cast<double>(value(timeline));
        all.back().metric.push_back(std::move(metric));
      }
    };
    add("safekeeper_term", "Highest term that this safekeeper has promised", [](const Positions& t) { return t.term; });
    add("safekeeper_flush_lsn", "LSN up to which this safekeeper has synced WAL, in bytes",
        [](const Positions& t) { return t.flush_lsn.bytes(); });
    add("safekeeper_commit_lsn", "LSN up to which WAL is known to be committed, in bytes",
        [](const Positions& t) { return t.commit_lsn.bytes(); });
    add("safekeeper_backup_lsn", "LSN up to which finished segments are in the object store, in bytes, or 0 if none is",
        [](const Positions& t) { return t.backup_lsn.bytes(); });
    add("safekeeper_local_start_lsn", "LSN at which the WAL on the local disk starts, in bytes",
        [](const Positions& t) { return t.local_start_lsn.bytes(); });
    add("safekeeper_uploaded_lsn", "LSN up to which the object store has committed WAL, including unfinished segments",
        [](const Positions& t) { return t.uploaded_lsn.bytes(); });
    add("safekeeper_upload_lag_seconds", "Age of the timeline's oldest commit that is not in the object store, or 0",
        [](const Positions& t) { return std::chrono::duration<double>(t.upload_lag).count(); });
    const char* const usage_help = "The use of each resource by its ten largest users";
    all.push_back({"safekeeper_tenant_usage", usage_help, prometheus::MetricType::Gauge, {}});
    all.push_back({"safekeeper_tenant_usage_total", usage_help, prometheus::MetricType::Counter, {}});
    for (const ResourceUse& use : largest_users()) {
      prometheus::ClientMetric& metric = all.end()[use.is_total ? -1 : -2].metric.emplace_back();
      metric.label = {{"resource", use.resource}, {"tenant_id", to_string(use.tenant)}};
      metric.counter.value = metric.gauge.value = static_cast<double>(use.amount);
    }
    prometheus::ClientMetric hidden;
    hidden.gauge.value = static_cast<double>(count - timelines.size());
    all.push_back({"safekeeper_timelines_not_shown",
                   "Timelines without per-timeline metrics, which exist only for the most recently written timelines",
                   prometheus::MetricType::Gauge,
                   {hidden}});
    return all;
  }

 private:
  // Keeps the timelines whose flush_lsn changed most recently.
  void keep_most_recent(std::vector<Positions>& timelines) const REQUIRES(mutex_) {
    ++scrape_count_;
    std::map<TenantTimelineId, LastChange> changes;
    for (const Positions& timeline : timelines) {
      const auto previous = last_changes_.find(timeline.id);
      const bool is_unchanged = previous != last_changes_.end() && previous->second.flush_lsn == timeline.flush_lsn;
      changes[timeline.id] = is_unchanged ? previous->second : LastChange{timeline.flush_lsn, scrape_count_};
    }
    last_changes_ = std::move(changes);
    std::ranges::stable_sort(timelines, std::ranges::greater(),
                             [&](const Positions& t) REQUIRES(mutex_) { return last_changes_[t.id].scrape_number; });
    if (timelines.size() > Metrics::kMaxExportedTimelines) timelines.resize(Metrics::kMaxExportedTimelines);
  }

  struct LastChange {
    Lsn flush_lsn;
    uint64_t scrape_number;  // Number of the scrape at which flush_lsn last changed.
  };
  mutable Mutex mutex_;
  std::function<std::vector<Positions>()> source_ GUARDED_BY(mutex_);
  mutable uint64_t scrape_count_ GUARDED_BY(mutex_) = 0;
  mutable std::map<TenantTimelineId, LastChange> last_changes_ GUARDED_BY(mutex_);
};

const prometheus::Histogram::BucketBoundaries kSeconds{0.00005, 0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01,
                                                       0.025,   0.05,   0.1,     0.25,   0.5,   1,      2.5,   5};

double seconds(Metrics::Duration duration) { return std::chrono::duration<double>(duration).count(); }

}  // namespace

struct Metrics::Impl {
  std::shared_ptr<PositionsRegistry> registry = std::make_shared<PositionsRegistry>();

  prometheus::Histogram& histogram(const char* name, const char* help) {
    return prometheus::BuildHistogram().Name(name).Help(help).Register(*registry).Add({}, kSeconds);
  }
  prometheus::Counter& counter(const char* name, const char* help) {
    return prometheus::BuildCounter().Name(name).Help(help).Register(*registry).Add({});
  }
  prometheus::Gauge& gauge(const char* name, const char* help) {
    return prometheus::BuildGauge().Name(name).Help(help).Register(*registry).Add({});
  }

  prometheus::Histogram& append =
      histogram("safekeeper_append_seconds", "Time to write one append, excluding the sync");
  prometheus::Histogram& fsync = histogram("safekeeper_fsync_seconds", "Time to sync one batch of WAL");
  prometheus::Histogram& commit =
      histogram("safekeeper_commit_seconds", "Time from the sync of a batch until it is known to be committed");
  prometheus::Counter& bytes = counter("safekeeper_append_bytes_total", "WAL bytes written");
  prometheus::Counter& votes = counter("safekeeper_votes_total", "Votes granted to proposers");
  prometheus::Counter& truncations =
      counter("safekeeper_truncations_total", "Truncations of WAL that diverged from a new term");
  prometheus::Counter& refused = counter("safekeeper_appends_refused_total",
                                         "Appends that could not be written, for example because the disk was full");
  prometheus::Gauge& connections = gauge("safekeeper_connections", "Open connections on the PostgreSQL protocol port");
  prometheus::Gauge& timelines = gauge("safekeeper_timelines", "Timelines on this safekeeper");

  prometheus::Counter& catch_ups =
      counter("safekeeper_catch_ups_total", "Times that missed WAL was fetched from a peer");
  prometheus::Counter& recoveries =
      counter("safekeeper_recoveries_total", "Times that a timeline's WAL was read to find its end");
  prometheus::Counter& restores = counter("safekeeper_restores_total", "Times that an evicted timeline was restored");
  prometheus::Counter& evictions =
      counter("safekeeper_evictions_total", "Times that an idle timeline was evicted from the local disk");
  prometheus::Counter& trimmed =
      counter("safekeeper_trimmed_segments_total", "WAL segments removed from the local disk by trimming");
  prometheus::Histogram& offload =
      histogram("safekeeper_offload_seconds", "Time to upload one WAL segment to the object store");
  prometheus::Counter& offloaded = counter("safekeeper_offload_bytes_total", "WAL bytes uploaded to the object store");
  prometheus::Counter& offload_errors =
      counter("safekeeper_offload_errors_total", "Failed attempts to upload WAL to the object store");
  prometheus::Counter& chunks = counter("safekeeper_chunks_total", "Uploaded chunks of unfinished WAL segments");
  prometheus::Counter& chunk_bytes = counter("safekeeper_chunk_bytes_total", "Compressed size of the uploaded chunks");
  prometheus::Gauge& recovery_point_lag =
      gauge("safekeeper_recovery_point_lag_seconds", "Age of the oldest commit that is not in the object store, or 0");
  prometheus::Gauge& fenced =
      gauge("safekeeper_store_fenced", "1 if this cluster directory may not write to the object store");
  prometheus::Family<prometheus::Gauge>& residencies =
      prometheus::BuildGauge()
          .Name("safekeeper_timelines_by_residency")
          .Help("Timelines by state: recovering, open, closed, evicted or broken")
          .Register(*registry);
  prometheus::Gauge& recovering = residencies.Add({{"residency", "recovering"}});
  prometheus::Gauge& open = residencies.Add({{"residency", "open"}});
  prometheus::Gauge& closed = residencies.Add({{"residency", "closed"}});
  prometheus::Gauge& evicted = residencies.Add({{"residency", "evicted"}});
  prometheus::Gauge& broken = residencies.Add({{"residency", "broken"}});
  prometheus::Gauge& local_bytes =
      gauge("safekeeper_local_wal_bytes", "Size of the WAL segments on the local disk, in bytes");
  prometheus::Gauge& not_offloaded =
      gauge("safekeeper_not_offloaded_bytes", "Committed WAL that is not in the object store yet, in bytes");
};

Metrics::Metrics() : impl_(std::make_unique<Impl>()) {}
Metrics::~Metrics() { set_positions_source(nullptr); }

void Metrics::observe_append(Duration duration, size_t bytes) {
  impl_->append.Observe(seconds(duration));
  impl_->bytes.Increment(static_cast<double>(bytes));
}
void Metrics::observe_fsync(Duration duration) { impl_->fsync.Observe(seconds(duration)); }
void Metrics::observe_commit(Duration duration) { impl_->commit.Observe(seconds(duration)); }
void Metrics::count_vote() { impl_->votes.Increment(); }
void Metrics::count_truncation() { impl_->truncations.Increment(); }
void Metrics::count_refused_append() { impl_->refused.Increment(); }
void Metrics::add_connection(int delta) { impl_->connections.Increment(delta); }
void Metrics::set_timelines(size_t count) { impl_->timelines.Set(static_cast<double>(count)); }
void Metrics::count_catch_up() { impl_->catch_ups.Increment(); }
void Metrics::count_recovery() { impl_->recoveries.Increment(); }
void Metrics::count_restore() { impl_->restores.Increment(); }
void Metrics::count_eviction() { impl_->evictions.Increment(); }
void Metrics::count_trimmed(size_t segments) { impl_->trimmed.Increment(static_cast<double>(segments)); }
void Metrics::observe_offload(Duration duration, size_t bytes) {
  impl_->offload.Observe(seconds(duration));
  impl_->offloaded.Increment(static_cast<double>(bytes));
}
void Metrics::count_offload_error() { impl_->offload_errors.Increment(); }
void Metrics::count_chunk(size_t bytes) {
  impl_->chunks.Increment();
  impl_->chunk_bytes.Increment(static_cast<double>(bytes));
}
void Metrics::set_recovery_point(Duration lag, bool is_fenced) {
  impl_->recovery_point_lag.Set(seconds(lag));
  impl_->fenced.Set(is_fenced ? 1 : 0);
}
void Metrics::set_residency_stats(const ResidencyStats& stats) {
  impl_->recovering.Set(static_cast<double>(stats.recovering));
  impl_->open.Set(static_cast<double>(stats.open));
  impl_->closed.Set(static_cast<double>(stats.closed));
  impl_->evicted.Set(static_cast<double>(stats.evicted));
  impl_->broken.Set(static_cast<double>(stats.broken));
  impl_->local_bytes.Set(static_cast<double>(stats.local_wal_bytes));
  impl_->not_offloaded.Set(static_cast<double>(stats.not_offloaded_bytes));
}
void Metrics::set_positions_source(std::function<std::vector<TimelinePositions>()> source) {
  impl_->registry->set_source(std::move(source));
}
std::shared_ptr<prometheus::Registry> Metrics::registry() const { return impl_->registry; }

}  // namespace helium::safekeeper
