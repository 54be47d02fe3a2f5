// Implements Tenant::rebuild(), which recreates a branch's own layers from its WAL.

#include <algorithm>

#include "common/base/log.h"
#include "pageserver/format.h"
#include "pageserver/wal/stored_wal.h"
#include "pageserver/tenant/tenant.h"

namespace helium::pageserver {
namespace {

bool has_own_wal(const Timeline& timeline) { return timeline.last_record_lsn() > timeline.start_lsn(); }

// Returns the metadata with which the branch restarts. Without an ingest state, it starts like a branch that was
// created at an LSN that its ancestor had not ingested yet.
Bytes metadata_at_start(const Timeline& timeline) {
  if (timeline.disk_consistent_lsn() == timeline.start_lsn()) return timeline.store()->metadata();
  return encode(TimelineMetadata{timeline.pg_version(), timeline.system_identifier(), std::nullopt});
}

// Fails if WAL of these timelines has expired from the object store. A safekeeper may still have such WAL on its disk,
// but not for long.
Status check_wal_not_expired(ObjectStore* store, const std::vector<TimelineEntry>& entries) {
  for (const TimelineEntry& entry : entries)
    if (store != nullptr && has_own_wal(*entry.timeline)) HELIUM_TRY(check_nothing_expired(*store, *entry.timeline));
  return {};
}

}  // namespace

// Returns the timeline and all its descendants, ancestors first.
Result<std::vector<TimelineEntry>> Tenant::subtree(const TimelineId& root) const {
  HELIUM_TRY(check_active());
  const std::vector<TimelineEntry> all = timelines();
  std::vector<TimelineEntry> entries(1);
  HELIUM_ASSIGN(entries[0], find_entry(root));
  for (size_t i = 0; i < entries.size(); ++i) {
    if (!entries[i].timeline)
      return fail(ErrorCode::kUnavailable,
                  fmt::format("timeline {} is broken: {}", entries[i].id.timeline, entries[i].broken_reason));
    for (const TimelineEntry& entry : all)
      if (entry.ancestor_id == entries[i].id.timeline) entries.push_back(entry);
  }
  return entries;
}

Result<std::vector<TimelineId>> Tenant::rebuild(const TimelineId& id, const std::vector<HostPort>& safekeepers,
                                                const std::atomic<bool>& canceled) {
  HELIUM_ASSIGN(const std::vector<TimelineEntry> checked, subtree(id));
  if (!checked.front().ancestor_id)
    return fail(ErrorCode::kInvalid, fmt::format("cannot rebuild timeline {}: it is not a branch, so it has no "
                                                 "ancestor to start from",
                                                 id));
  std::vector<std::shared_ptr<void>> history_pins;
  for (const TimelineEntry& entry : checked) history_pins.push_back(entry.timeline->pin_history());
  // Shard 0 must keep the WAL even if it restarts meanwhile.
  if (id_.number != 0)
    for (const TimelineEntry& entry : checked) history_pins.push_back(withhold_from_shards(entry.id.timeline));
  HELIUM_TRY(check_wal_not_expired(options_.object_store.get(), checked));
  for (const TimelineEntry& entry : checked)
    if (has_own_wal(*entry.timeline))
      HELIUM_TRY(check_stored_wal(entry.wal_sources(safekeepers), *entry.timeline, canceled));

  HELIUM_TRY(load_shard_map());
  const MutexLock lock(restructure_mutex_);
  const Status others = rebuild_other_shards(checked, safekeepers);
  const auto ids = others ? reset_subtree(checked, safekeepers) : fail(others.error());
  // Shard 0 is about to promise the branches' whole history again, so no successor may start from the former indexes.
  if (ids && id_.number != 0)
    for (const TimelineId& each : *ids) {
      HELIUM_ASSIGN(const auto timeline, find(each));
      HELIUM_TRY(timeline->store()->remote().upload());
    }
  const MutexLock brief_lock(mutex_);
  being_rebuilt_.clear();
  other_shards_->discard_reports();
  return ids;
}

// The other shards go first, and get no cutoff for these timelines until shard 0 has given up its own.
Status Tenant::rebuild_other_shards(const std::vector<TimelineEntry>& entries,
                                    const std::vector<HostPort>& safekeepers) {
  {
    const MutexLock lock(mutex_);
    for (const TimelineEntry& entry : entries) being_rebuilt_.insert(entry.id.timeline);
  }
  HELIUM_TRY(bring_shards_in_step());  // They then refuse any earlier update that is still in flight.
  nlohmann::json sources = nlohmann::json::array();
  for (const HostPort& source : entries[0].wal_sources(safekeepers)) sources.push_back(to_string(source));
  HELIUM_TRY(call_other_shards(entries[0].timeline->shard_count(),
                               {"POST",
                                fmt::format("/timeline/{}/rebuild", entries[0].id.timeline),
                                {{"safekeepers", sources}},
                                std::chrono::hours(6)}));
  return {};
}

Result<std::vector<TimelineId>> Tenant::reset_subtree(const std::vector<TimelineEntry>& checked,
                                                      const std::vector<HostPort>& safekeepers) {
  const TimelineId id = checked.front().id.timeline;
  HELIUM_ASSIGN(const auto exclusive_lock, lock_tree());
  HELIUM_ASSIGN(const std::vector<TimelineEntry> entries, subtree(id));
  HELIUM_TRY(check_wal_not_expired(options_.object_store.get(), entries));
  // Refuse if a timeline was not covered by the WAL check above, or has a primary. A timeline that only ingested more
  // WAL since that check is fine, because the safekeeper that just sent this WAL still has it.
  for (const TimelineEntry& entry : entries)
    if (std::ranges::count(checked, entry.timeline, &TimelineEntry::timeline) == 0 ||
        entry.timeline->fence().has_primary())
      return fail(ErrorCode::kUnavailable,
                  fmt::format("cannot rebuild timeline {}: a compute uses it, or it was "
                              "created during the rebuild",
                              entry.id.timeline),
                  "Nothing was changed. Stop its endpoints and try again.");
  for (const TimelineEntry& entry : entries) entry.timeline->close();
  // After a disk error, the remaining timelines are reopened unchanged.
  Status status;
  std::vector<TimelineId> ids;
  for (const TimelineEntry& entry : entries) {
    Status reopened =
        stores_.reopen(entry.id.timeline, status ? std::optional(metadata_at_start(*entry.timeline)) : std::nullopt);
    if (!reopened)
      status = fail(std::move(reopened).error().context("rebuild timeline " + to_string(entry.id.timeline)));
    if (status)
      log::info("timeline was reset to ingest its WAL again",
                {{"timeline", to_string(entry.id)}, {"before", entry.timeline->last_record_lsn()}});
    ids.push_back(entry.id.timeline);
  }
  // Attach the reopened stores to the object store again. If this fails, the next run_pending_work() retries.
  (void)stores_.attach(AttachMode::kOnlyIfOwner);
  sync_timelines_with_stores();
  for (const TimelineEntry& entry : entries)  // Fetch the WAL even if the broker sends no updates.
    if (has_own_wal(*entry.timeline))
      for (const HostPort& source : entry.wal_sources(safekeepers))
        hint_source(entry.id.timeline, source, entry.timeline->last_record_lsn());
  if (!status) return fail(std::move(status).error());
  return ids;
}

}  // namespace helium::pageserver
