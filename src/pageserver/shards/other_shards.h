// OtherShards is what shard 0 knows about the other shards of its tenant: the map, and their latest reports. It decides
// what they need to be sent, and what their progress permits. It does no I/O, and is thread safe.

#pragma once

#include <map>
#include <span>

#include "common/base/threads/mutex.h"
#include "pageserver/shards/shard_update.h"

namespace helium::pageserver {

// One element of the response to GET /v1/tenant/:tenant_id/shards. Lags are the largest of any timeline, in bytes of
// WAL.
struct ShardStatus {
  std::string id;
  uint32_t number = 0;
  uint64_t physical_bytes = 0, resident_bytes = 0, unfiltered_bytes = 0, lag_bytes = 0, upload_lag_bytes = 0;
  uint64_t missing_timelines = 0;
  std::string error;

  void add(const TimelineReport& timeline, Lsn commit_lsn);
};
HELIUM_FIELDS(ShardStatus, id, number, physical_bytes, resident_bytes, unfiltered_bytes, lag_bytes, upload_lag_bytes,
              missing_timelines, error)

class OtherShards {
 public:
  using Time = std::chrono::steady_clock::time_point;
  using Timelines = std::span<const TimelineUpdate>;  // those of shard 0

  explicit OtherShards(ShardBug bug) : bug_(bug) {}

  Result<ShardMap> map() const;  // Returns the reason while the map is unknown.
  void set_map(Result<ShardMap> map);
  void discard_reports();

  // Returns the LSN up to which all other shards have the timeline in the object store. It is 0 while the map or a
  // report is missing, and Lsn::max() if there is no other shard.
  Lsn uploaded_lsn(const TimelineId& timeline) const;

  bool can_serve(const TimelineId& timeline) const;  // Returns true if each shard that computes use has it.

  enum class Urgency {
    kWhenDue,    // A shard that makes no progress is polled less and less often.
    kIfHealthy,  // Leaves out the shards that are being copied, or whose last update has failed.
    kAlways,
  };
  // Returns the next update for a shard, without its generation, or nothing if none is needed. Each update must be
  // passed to on_response() before the next one for that shard is made.
  std::optional<ShardUpdate> next_update(const ShardId& shard, Timelines timelines,
                                         const std::function<bool(const TimelineId&)>& is_deleted, Urgency urgency,
                                         Time now);
  void on_response(const ShardId& shard, const ShardUpdate& update, const Result<ShardReport>& report, Time now);
  void request_fresh_reports(Time now);  // Polls even the shards that are in step, at most every few seconds.

  // These return kUnavailable with the reason, unless all shards have the timelines with the same ancestors and shard
  // counts.
  Status check_in_step(Timelines timelines) const;
  Status check_may_commit(Timelines timelines) const;  // The new shards must also be ready to serve computes.
  ShardStatus status(const ShardId& shard, Timelines timelines) const;

 private:
  struct TimelineState {
    std::optional<TimelineDescription> sent, applied;
    TimelineReport report;
    // How far the shard that a new shard copies from had ingested, at the first and at the latest report.
    Lsn first_source_lsn, source_lsn;
  };
  struct Shard {
    uint32_t split = 0, generation = 0;
    std::map<TimelineId, TimelineState> timelines{};
    std::string error{};  // of the last update
    bool needs_full_report = true;
    uint32_t polls_without_progress = 0;
    Time next_poll{}, reported_at{};
  };
  const TimelineState& state_of(uint32_t number, const TimelineId& timeline) const REQUIRES(mutex_);
  Status check_has(uint32_t number, const TimelineDescription& timeline) const REQUIRES(mutex_);

  const ShardBug bug_;
  mutable Mutex mutex_;  // Any other mutex may be held when this one is locked.
  Result<ShardMap> map_ GUARDED_BY(mutex_) =
      fail(ErrorCode::kUnavailable, "the tenant's shard map is not loaded yet", "Try again.");
  std::vector<Shard> shards_ GUARDED_BY(mutex_);  // by number; the first is unused
  uint64_t sequence_ GUARDED_BY(mutex_) = 0, first_valid_sequence_ GUARDED_BY(mutex_) = 0;
};

}  // namespace helium::pageserver
