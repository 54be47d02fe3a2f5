// ActivityTable decides which timelines need a safekeeper's periodic work. A timeline is in one of three states:
//
//   busy     It is in use, has changed recently, or differs from another member's copy.
//   quiet    All members report the same positions, and nothing has changed for kQuietAfter. The background threads
//            still visit it, but it is rarely published to the broker.
//   dormant  It is quiet and has no pending work. The background threads skip it.
//
// Every change of the timeline, and every report of a peer that differs from its previous one, makes it busy again.
// docs/internals/offload.md, "Idle timelines", explains why no work is missed.
//
// The class does no I/O and reads no clock. It is thread safe, and may be called while any other mutex is held.

#pragma once

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "common/base/threads/mutex.h"
#include "common/broker_client/client.h"
#include "safekeeper/timeline/timeline_state.h"

namespace helium::safekeeper {

class ActivityTable {
 public:
  using TimePoint = TimeSource::TimePoint;
  static constexpr Age kQuietAfter{30'000};

  explicit ActivityTable(uint64_t safekeeper_id) : safekeeper_id_(safekeeper_id) {}

  // Adds a busy timeline. The other calls ignore timelines that are not in the table.
  void add(const TenantTimelineId& id, TimePoint now);
  void remove(const TenantTimelineId& id);

  // Makes the timeline busy. Call it after the change is visible to other threads.
  void on_change(const TenantTimelineId& id, TimePoint now);
  void on_peer_report(const broker::TimelineProgress& report, TimePoint now);
  // Ends the dormant state of all timelines, so that each is visited at least once more.
  void visit_all_again();

  // What the housekeeping thread found when it visited a timeline.
  struct Visit {
    TimePoint began_at;  // A time before the other fields were read.
    TimelineView view;
    bool has_writers = false;
    bool has_unsaved_state = false;  // The control file or the object store may lag behind `view`.
  };
  // Updates the timeline's state. Returns true if it became dormant.
  bool on_visit(const TenantTimelineId& id, const Visit& visit);

  bool is_busy(const TenantTimelineId& id) const;
  struct Snapshot {
    std::vector<TenantTimelineId> to_visit;  // The busy and the quiet timelines.
    size_t dormant_count = 0;
  };
  Snapshot snapshot() const;
  struct Changes {
    uint64_t position = 0;  // The argument for the next call.
    // The timelines that were not dormant at some moment since the given position, including removed ones. It has no
    // value if the position is missing or too old.
    std::optional<std::set<TenantTimelineId>> ids{};
  };
  static constexpr size_t kRetainedChanges = 4096;
  Changes changes_since(std::optional<uint64_t> position) const;
  // Returns all timelines in turn, one for each call. Returns nullopt if there is none.
  std::optional<TenantTimelineId> next_in_rotation();

 private:
  // The published values on which the members of an idle timeline eventually agree.
  struct Positions {
    uint32_t generation = 0;
    bool filling = false;
    uint64_t term = 0, log_term = 0;
    Lsn flush_lsn, commit_lsn, backup_lsn, remote_consistent_lsn;
    friend bool operator==(const Positions&, const Positions&) = default;
  };
  struct Entry {
    TimePoint changed_at;
    bool is_busy = true;
    std::map<uint64_t, Positions> peers;  // By safekeeper id.
  };
  void make_busy(const TenantTimelineId& id, Entry& entry, TimePoint now) REQUIRES(mutex_);
  void log_last_visit(const TenantTimelineId& id) REQUIRES(mutex_);
  bool members_agree(const Entry& entry, const TimelineView& view) const;

  const uint64_t safekeeper_id_;
  mutable Mutex mutex_;
  std::map<TenantTimelineId, Entry> entries_ GUARDED_BY(mutex_);
  std::set<TenantTimelineId> to_visit_ GUARDED_BY(mutex_);
  // The latest timelines that became dormant or were removed, and the number of all such events.
  std::deque<TenantTimelineId> last_visits_ GUARDED_BY(mutex_);
  uint64_t position_ GUARDED_BY(mutex_) = 0;
  TenantTimelineId last_in_rotation_ GUARDED_BY(mutex_);
};

}  // namespace helium::safekeeper
