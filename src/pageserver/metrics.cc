#include "pageserver/metrics.h"

#include <prometheus/collectable.h>
#include <prometheus/counter.h>
#include <prometheus/gauge.h>
#include <prometheus/histogram.h>
#include <prometheus/registry.h>

#include <algorithm>
#include <atomic>

#include "common/base/threads/mutex.h"
#include "common/pg/wal/wal_record.h"

namespace helium::pageserver {
namespace {

constexpr size_t kRequestKinds = static_cast<size_t>(Metrics::Request::kCount);
constexpr const char* kRequestNames[kRequestKinds] = {"rel_info", "list_rels", "get_pages", "list_slru", "bootstrap"};

const prometheus::Histogram::BucketBoundaries kLatencyBuckets = {
    0.00005, 0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1, 5, 30};

class ScrapedRegistry : public prometheus::Registry {
 public:
  mutable Mutex source_mutex;
  Metrics::Source source GUARDED_BY(source_mutex);
  std::vector<prometheus::MetricFamily> Collect() const override {
    std::vector<prometheus::MetricFamily> families = prometheus::Registry::Collect();
    const MutexLock lock(source_mutex);
    if (source) source(families);
    return families;
  }
};

}  // namespace

struct Metrics::Impl {
  std::shared_ptr<ScrapedRegistry> registry = std::make_shared<ScrapedRegistry>();

  prometheus::Counter& wal_bytes = prometheus::BuildCounter()
                                       .Name("pageserver_wal_ingest_bytes_total")
                                       .Help("WAL bytes ingested")
                                       .Register(*registry)
                                       .Add({});
  prometheus::Family<prometheus::Counter>& records = prometheus::BuildCounter()
                                                         .Name("pageserver_wal_ingest_records_total")
                                                         .Help("WAL records ingested, by type")
                                                         .Register(*registry);
  // Indexed by resource manager and operation. Custom resource managers share the last row.
  std::array<std::array<std::atomic<prometheus::Counter*>, 16>, pg::kLastBuiltinRmgr + 2> record_counters{};

  std::array<prometheus::Histogram*, kRequestKinds> request_seconds{};
  prometheus::Histogram& wait_seconds = prometheus::BuildHistogram()
                                            .Name("pageserver_wait_lsn_seconds")
                                            .Help("Time that page service requests waited for WAL")
                                            .Register(*registry)
                                            .Add({}, kLatencyBuckets);
  prometheus::Counter& pages =
      prometheus::BuildCounter().Name("pageserver_get_pages_total").Help("Pages requested").Register(*registry).Add({});
  prometheus::Family<prometheus::Counter>& failed_pages =
      prometheus::BuildCounter()
          .Name("pageserver_get_pages_refused_total")
          .Help("Requested pages that could not be served, by reason")
          .Register(*registry);
  prometheus::Counter& failed_by_redo = failed_pages.Add({{"reason", "redo"}});
  prometheus::Counter& failed_otherwise = failed_pages.Add({{"reason", "other"}});
  prometheus::Counter& redo_checked = prometheus::BuildCounter()
                                          .Name("pageserver_redo_checked_pages_total")
                                          .Help("Pages compared with the consistency-check image in their WAL record")
                                          .Register(*registry)
                                          .Add({});
  prometheus::Counter& redo_differences = prometheus::BuildCounter()
                                              .Name("pageserver_redo_differences_total")
                                              .Help("Compared pages that differ from their image or could not be "
                                                    "reconstructed")
                                              .Register(*registry)
                                              .Add({});
  prometheus::Family<prometheus::Counter>& rejected_messages =
      prometheus::BuildCounter()
          .Name("pageserver_auxiliary_messages_refused_total")
          .Help("Logical messages that were rejected because they falsely claim to carry a file from the compute, "
                "by reason")
          .Register(*registry);
  prometheus::Gauge& connections = prometheus::BuildGauge()
                                       .Name("pageserver_page_service_connections")
                                       .Help("Open page service connections")
                                       .Register(*registry)
                                       .Add({});
};

Metrics::Metrics() : impl_(std::make_unique<Impl>()) {
  auto& family = prometheus::BuildHistogram()
                     .Name("pageserver_request_seconds")
                     .Help("Duration of page service requests, from arrival to response")
                     .Register(*impl_->registry);
  for (size_t i = 0; i < kRequestKinds; ++i)
    impl_->request_seconds[i] = &family.Add({{"request", kRequestNames[i]}}, kLatencyBuckets);
}

Metrics::~Metrics() = default;

void Metrics::count_records(std::span<const RecordType> records, uint64_t bytes) {
  impl_->wal_bytes.Increment(static_cast<double>(bytes));
  const auto row_of = [](RecordType type) { return std::min<size_t>(type.rmgr, pg::kLastBuiltinRmgr + 1); };
  uint32_t counts[pg::kLastBuiltinRmgr + 2][16] = {};
  for (const RecordType type : records) ++counts[row_of(type)][type.info >> 4];
  for (const RecordType type : records) {
    const uint32_t count = std::exchange(counts[row_of(type)][type.info >> 4], 0);
    if (count == 0) continue;
    std::atomic<prometheus::Counter*>& slot = impl_->record_counters[row_of(type)][type.info >> 4];
    prometheus::Counter* counter = slot.load(std::memory_order_acquire);
    if (!counter) {  // A race is harmless, because the same labels yield the same counter.
      counter = &impl_->records.Add({{"type", pg::record_type_name(type.rmgr, type.info, 15)}});
      slot.store(counter, std::memory_order_release);
    }
    counter->Increment(count);
  }
}

void Metrics::count_request(Request request, std::chrono::nanoseconds total, std::chrono::nanoseconds waited) {
  impl_->request_seconds[static_cast<size_t>(request)]->Observe(std::chrono::duration<double>(total).count());
  impl_->wait_seconds.Observe(std::chrono::duration<double>(waited).count());
}

void Metrics::count_pages(uint64_t pages, uint64_t redo_failed, uint64_t failed) {
  impl_->pages.Increment(static_cast<double>(pages));
  if (redo_failed > 0) impl_->failed_by_redo.Increment(static_cast<double>(redo_failed));
  if (failed > 0) impl_->failed_otherwise.Increment(static_cast<double>(failed));
}

void Metrics::count_redo_check(bool differs) {
  impl_->redo_checked.Increment();
  if (differs) impl_->redo_differences.Increment();
}

void Metrics::count_rejected_message(std::string_view reason) {
  impl_->rejected_messages.Add({{"reason", std::string(reason)}}).Increment();
}

void Metrics::count_connection(int delta) { impl_->connections.Increment(delta); }

void Metrics::set_source(Source source) {
  ScrapedRegistry& registry = *impl_->registry;
  const MutexLock lock(registry.source_mutex);
  registry.source = std::move(source);
}

std::shared_ptr<prometheus::Registry> Metrics::registry() const { return impl_->registry; }

}  // namespace helium::pageserver
