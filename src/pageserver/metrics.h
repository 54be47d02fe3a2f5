// Metrics: what a pageserver counts. Names and meanings: docs/metrics.md.
//
// prometheus-cpp stays out of this header. Threads: safe from any.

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
}

namespace helium::pageserver {

class Metrics {
 public:
  enum class Request : uint8_t { kRelInfo, kListRels, kGetPages, kListSlru, kBootstrap, kCount };

  Metrics();
  ~Metrics();

  struct RecordType {
    uint8_t info, rmgr;  // as in a record's header
  };
  void count_records(std::span<const RecordType> records, uint64_t bytes);
  // From arrival to the answer, and how long of that the asker waited for WAL.
  void count_request(Request request, std::chrono::nanoseconds total, std::chrono::nanoseconds waited);
  // Pages that were asked for; of these, refused because a record does not fit its page; not given for other reasons.
  void count_pages(uint64_t pages, uint64_t redo_refused, uint64_t failed);
  // A page that was read, by the records that were replayed for it; the last count: or more.
  void count_replayed(size_t records) { ++pages_by_records_[std::min(records, pages_by_records_.size() - 1)]; }
  std::span<const std::atomic<uint64_t>> pages_by_records() const { return pages_by_records_; }
  // A page that was compared with the image in its record.
  void count_redo_check(bool differs);
  void count_connection(int change);
  // A logical message that claims to be a compute's and is not.
  void count_refused_message(std::string_view reason);

  // Called at each scrape to append its own (scraped_metrics.h); not any more once another one is set.
  using Source = std::function<void(std::vector<prometheus::MetricFamily>&)>;
  void set_source(Source source);

  std::shared_ptr<prometheus::Registry> registry() const;

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
  std::array<std::atomic<uint64_t>, 1026> pages_by_records_{};
};

}  // namespace helium::pageserver
