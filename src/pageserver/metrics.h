// The pageserver's Prometheus metrics. docs/reference/metrics.md lists their names and meanings.
//
// This header does not include prometheus-cpp. Thread safe.

#pragma once

#include <array>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace prometheus {
class Registry;
struct MetricFamily;
}  // namespace prometheus

namespace helium::pageserver {

class Metrics {
 public:
  enum class Request : uint8_t { kRelInfo, kListRels, kGetPages, kListSlru, kBootstrap, kCount };

  Metrics();
  ~Metrics();

  struct RecordType {
    uint8_t info, rmgr;  // As in the WAL record header.
  };
  // Counts ingested records, whose total size is `bytes`.
  void count_records(std::span<const RecordType> records, uint64_t bytes);
  // Counts a request. `total` is the time from arrival to response, and `waited` is the part spent waiting for WAL.
  void count_request(Request request, std::chrono::nanoseconds total, std::chrono::nanoseconds waited);
  // Counts requested pages. Of these, `redo_failed` failed in redo and `failed` failed for other reasons.
  void count_pages(uint64_t pages, uint64_t redo_failed, uint64_t failed);
  // Counts a page read by the number of records replayed for it. The last bucket includes all higher numbers.
  void count_replayed(size_t records) { ++pages_by_records_[std::min(records, pages_by_records_.size() - 1)]; }
  std::span<const std::atomic<uint64_t>> pages_by_records() const { return pages_by_records_; }
  // Counts a page that was compared with the image that wal_consistency_checking added to its WAL record.
  void count_redo_check(bool differs);
  // Adds 1 or -1 to the number of open page service connections.
  void count_connection(int delta);
  // Counts a logical message in the WAL that claims to carry a file from the compute's data directory, but that ingest
  // rejected, for example as forged or malformed.
  void count_rejected_message(std::string_view reason);

  // A callback that appends further metrics at each scrape (scraped_metrics.h). Once set_source() returns, the previous
  // callback is no longer called.
  using Source = std::function<void(std::vector<prometheus::MetricFamily>&)>;
  void set_source(Source source);

  std::shared_ptr<prometheus::Registry> registry() const;

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
  std::array<std::atomic<uint64_t>, 1026> pages_by_records_{};
};

}  // namespace helium::pageserver
