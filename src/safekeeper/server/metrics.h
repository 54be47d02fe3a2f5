// Metrics of the WAL service, in one Prometheus registry. The class is thread safe and keeps prometheus-cpp out of this
// header.

#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <vector>

#include "common/base/ids.h"
#include "common/base/lsn.h"

namespace prometheus {
class Registry;
}

namespace helium::safekeeper {

class Metrics {
 public:
  Metrics();
  ~Metrics();

  using Duration = std::chrono::steady_clock::duration;
  void observe_append(Duration duration, size_t bytes);  // Time to write one append, excluding the sync.
  void observe_fsync(Duration duration);                 // Time to sync one batch.
  void observe_commit(Duration duration);  // Time from a batch's sync until its end is known to be committed.
  void count_vote();
  void count_truncation();
  void count_refused_append();
  void add_connection(int delta);
  void set_timelines(size_t count);
  void count_catch_up();
  void count_recovery();  // Counts a scan of a timeline's WAL to find its end.
  void count_restore();   // Counts an evicted timeline's return to the local disk.
  void count_eviction();  // A timeline was evicted from the local disk.
  void count_trimmed(size_t segments);
  void observe_offload(Duration duration, size_t bytes);  // Time to upload one segment.
  void count_offload_error();
  void count_chunk(size_t bytes);  // Counts an uploaded chunk of an unfinished segment.
  // `lag` is the age of the oldest commit of any timeline that the object store lacks.
  void set_recovery_point(Duration lag, bool is_fenced);
  struct ResidencyStats {
    size_t recovering = 0, open = 0, closed = 0, evicted = 0, broken = 0;
    uint64_t local_wal_bytes = 0;
    uint64_t not_offloaded_bytes = 0;
  };
  void set_residency_stats(const ResidencyStats& stats);

  // The term and WAL positions of one timeline. Each Prometheus scrape fetches them from the function that was passed
  // to set_positions_source(). At most kMaxExportedTimelines timelines are exported, preferring those that advanced
  // most recently. Once set_positions_source() returns, the previous source is not called again.
  struct TimelinePositions {
    TenantTimelineId id;
    uint64_t term = 0;
    Lsn flush_lsn, commit_lsn, backup_lsn, local_start_lsn;
    Lsn uploaded_lsn{};
    Duration upload_lag{};
  };
  static constexpr size_t kMaxExportedTimelines = 100;
  void set_positions_source(std::function<std::vector<TimelinePositions>()> source);

  std::shared_ptr<prometheus::Registry> registry() const;

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace helium::safekeeper
