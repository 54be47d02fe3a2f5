// The documents in which the placement controller keeps its state (docs/formats/control_db.md).
//
// Errors: kCorrupt, and those of the state.

#pragma once

#include <map>
#include <memory>
#include <set>

#include "control/placement/cluster_view.h"
#include "control/store/cluster.h"
#include "node/endpoints/frozen_records.h"

namespace helium::controller {

// What `helium cluster placement` changes.
struct Settings {
  uint64_t replace_after_seconds = 300, return_delay_seconds = 60, failover_window_seconds = 30;
  bool is_paused = false;
};
Result<Settings> load_settings(const state::Cluster& cluster);
state::Document settings_document(const Settings& settings);

// Names the object of a move. That of a shard's move has no timeline, and that of a safekeeper's replacement is empty.
struct MoveKey {
  MoveKey(const TenantTimelineId& id = {}) : shard(id.tenant), timeline(id.timeline) {}
  MoveKey(const ShardId& shard_id, const TimelineId& timeline_id = {}) : shard(shard_id), timeline(timeline_id) {}
  friend auto operator<=>(const MoveKey&, const MoveKey&) = default;

  TenantTimelineId timeline_id() const { return {shard.tenant, timeline}; }

  ShardId shard;
  TimelineId timeline;
};

struct Records {
  Settings settings;
  std::set<uint64_t> filled_pageservers;  // The pageservers that are no longer new.
  std::map<MoveKey, std::vector<uint64_t>> former_members;
  std::map<ShardId, uint64_t> secondaries;
  std::map<MoveKey, placement::Move> moves;
};
Result<Records> load_records(const state::Cluster& cluster);

// Reads the records only when they have changed. Not thread safe.
class RecordsCache {
 public:
  // Returns the same object as the previous call if no record has been written since then.
  Result<std::shared_ptr<const Records>> load(const state::Cluster& cluster);

 private:
  state::Revision revision_ = 0;
  std::shared_ptr<const Records> records_;
};

inline MoveKey key_of(const placement::Move& move) { return {move.shard, move.timeline}; }
const char* kind_name(placement::Move::Kind kind);
const char* reason_name(placement::Move::Reason reason);

// The following functions queue documents. Call them within Cluster::update().
void stage_move(state::Cluster& cluster, const placement::Move& move);
void stage_end_of_move(state::Cluster& cluster, const MoveKey& key);
void stage_secondary(state::Cluster& cluster, const ShardId& shard, uint64_t pageserver);
Status stage_filled_pageserver(state::Cluster& cluster, uint64_t pageserver);
Status stage_former_members(state::Cluster& cluster, const TenantTimelineId& id, const std::set<uint64_t>& added);

// Removes the documents of timelines and shards that no longer exist. Those of a tenant are deleted together with it.
Status remove_outdated_records(state::Cluster& cluster, const Records& records);

}  // namespace helium::controller
