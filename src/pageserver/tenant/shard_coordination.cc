// The work of shard 0 for the other shards of its tenant: it keeps them in step, and takes the steps of a split
// (docs/internals/shards.md). With one shard, these functions find nobody to contact.

#include "common/base/log.h"
#include "common/base/threads/for_each.h"
#include "pageserver/format.h"
#include "pageserver/tenant/tenant.h"
#include <thread>

namespace helium::pageserver {
namespace {

constexpr std::chrono::seconds kShardUpdateTimeout{15};

const Timeline& root_of(const Timeline& timeline) {
  const Timeline* root = &timeline;
  while (root->ancestor()) root = root->ancestor().get();
  return *root;
}

// Only an uploaded index counts. A successor of this pageserver could promise history that a local one has given up.
std::optional<TimelineUpdate> describe_timeline(const TimelineEntry& entry, ShardBug bug) {
  layer::TimelineStore& store = *entry.timeline->store();
  const auto uploaded = store.remote().uploaded_summary(),
             root = root_of(*entry.timeline).store()->remote().uploaded_summary();
  if (!uploaded || !root || root->is_being_promoted) return std::nullopt;
  const layer::Retention retention =
      bug == ShardBug::kSendsLocalRetention ? store.index()->retention : uploaded->retention;
  TimelineUpdate update{
      {entry.id.timeline, entry.ancestor_id, store.start_lsn(), root->shard_count, retention.cutoff_lsn},
      entry.timeline->readable_lsn()};
  // The remaining points are the sources of file copies, which each shard determines for itself.
  for (const layer::RetainedPoint& point : retention.points)
    if (point.rel_blocks == layer::KeyRange::all() && bug != ShardBug::kOmitsRetainedPoints)
      update.description.retained_lsns.push_back(point.lsn.bytes());
  for (const HostPort& source : entry.receiver->known_sources()) update.safekeepers.push_back(to_string(source));
  return update;
}

Result<ShardReport> decode_shard_report(const Result<nlohmann::json>& response) try {
  if (!response) return fail(response.error());
  return response->get<ShardReport>();
} catch (const nlohmann::json::exception& error) {
  return fail(ErrorCode::kInternal, fmt::format("invalid report of a shard: {}", error.what()));
}

}  // namespace

Result<nlohmann::json> Tenant::call_shard(uint32_t number, const ShardCall& call) {
  if (number == 0) return shard_client_.call(id(), call);
  HELIUM_ASSIGN(const ShardMap map, other_shards_->map());
  if (number >= map.count())
    return fail(ErrorCode::kUnavailable, fmt::format("tenant {} has no shard {}", id_, number));
  return shard_client_.call(map.shard(id(), number), call);
}

Status Tenant::for_other_shards(uint32_t count, const std::function<Status(uint32_t)>& work) const {
  std::vector<Status> results(id_.number == 0 ? count - 1 : 0);
  if (results.empty()) return {};
  HELIUM_TRY(for_each_concurrently(results.size(), options_.store.scheduler ? pg::kShardsMax : 1,
                                   [&](size_t i) { return results[i] = work(i + 1), Status(); }));
  for (const Status& result : results) HELIUM_TRY(result);
  return {};
}

Result<std::vector<nlohmann::json>> Tenant::call_other_shards(uint32_t count, const ShardCall& call) {
  std::vector<nlohmann::json> responses(id_.number == 0 ? count - 1 : 0);
  HELIUM_TRY(for_other_shards(count, [&](uint32_t number) -> Status {
    HELIUM_ASSIGN(responses[number - 1], call_shard(number, call));
    return {};
  }));
  return responses;
}

// --- Updates ---

std::shared_ptr<void> Tenant::withhold_from_shards(const TimelineId& id) {
  const auto handle = std::make_shared<int>();
  const MutexLock lock(mutex_);
  std::erase_if(withheld_, [](const auto& each) { return each.second.expired(); });
  withheld_[id] = handle;
  return handle;
}

bool Tenant::is_withheld(const TimelineId& id) const {
  const MutexLock lock(mutex_);
  return withheld_.contains(id) && !withheld_.at(id).expired();
}

Tenant::TreeDescription Tenant::describe_tree() const {
  TreeDescription tree;
  std::map<TimelineId, size_t> positions;
  for (const layer::TenantStore::Member& member : stores_.members()) {
    if (const auto ancestor = positions.find(member.ancestor_id.value_or(TimelineId())); ancestor != positions.end()) {
      TimelineDescription& root = tree.timelines[ancestor->second].description;
      if (!root.ancestor_id && (!member.store || member.store->start_lsn() <= root.start_lsn))
        root.early_branches.push_back(to_string(member.id));
    }
    const Result<TimelineEntry> entry = find_entry(member.id);
    if (!entry || is_withheld(member.id)) continue;  // It is being created.
    if (!entry->timeline) {
      tree.completeness =
          fail(ErrorCode::kInvalid, fmt::format("timeline {} is broken: {}", member.id, entry->broken_reason),
               "Repair or delete that timeline.");
    } else if (std::optional<TimelineUpdate> update = describe_timeline(*entry, options_.shard_bug)) {
      positions[member.id] = tree.timelines.size();
      tree.timelines.push_back(std::move(*update));
    } else {
      tree.completeness =
          fail(ErrorCode::kUnavailable, fmt::format("timeline {} is not uploaded yet", member.id), "Try again later.");
    }
  }
  return tree;
}

Status Tenant::update_shard(const ShardId& shard, Urgency urgency, std::optional<TimelineId> next_promotion) {
  MutexLock update_lock(update_mutexes_[shard.number], std::defer_lock);
  if (!update_lock.try_lock()) {
    if (urgency == Urgency::kWhenDue ||
        (urgency == Urgency::kIfHealthy && !other_shards_->status(shard, {}).error.empty()))
      return {};
    update_lock.lock();
  }
  std::optional<ShardUpdate> update;
  {
    const std::shared_lock tree_lock(tree_mutex_);
    HELIUM_TRY(check_active());
    HELIUM_TRY(stores_.check_no_promotion());
    TreeDescription tree = describe_tree();
    std::erase_if(tree.timelines, [&](const TimelineUpdate& each) {
      const MutexLock lock(mutex_);
      return being_rebuilt_.contains(each.description.id);
    });
    update = other_shards_->next_update(
        shard, tree.timelines, [&](const TimelineId& id) { return stores_.is_deleted(id); }, urgency, Clock::now());
  }
  if (!update)
    return urgency == Urgency::kAlways ? fail(ErrorCode::kUnavailable, "the shard map has changed", "Try again.")
                                       : Status();
  update->generation = generation();
  update->address = options_.address;
  update->next_promotion = next_promotion;
  const Result<ShardReport> report = decode_shard_report(shard_client_.call(
      shard, {"POST", "/update", *update, next_promotion ? std::chrono::hours(6) : kShardUpdateTimeout}));
  other_shards_->on_response(shard, *update, report, Clock::now());
  return report ? Status() : fail(ErrorCode::kUnavailable, report.error().message, "Try again later.");
}

// Gives up the blocks of the other shards in each tree that all of them have. A branch that is created meanwhile needs
// no copy, because they can ingest all its WAL. Returns true if a tree has changed.
Result<bool> Tenant::narrow_copied_trees(const ShardMap& map) {
  if (map.phase != SplitPhase::kNone) return false;
  const std::shared_lock tree_lock(tree_mutex_);
  HELIUM_TRY(check_active());
  HELIUM_TRY(stores_.check_no_promotion());
  const TreeDescription all = describe_tree();
  if (!all.completeness) return false;
  std::map<TimelineId, std::vector<TimelineUpdate>> trees;
  const pg::Striping striping{map.count(), map.stripe_blocks};
  for (const TimelineUpdate& each : all.timelines) {
    HELIUM_ASSIGN(const auto timeline, find(each.description.id));
    if (each.description.shard_count < striping.count)
      trees[root_of(*timeline).id().timeline].push_back(each);
    else if (timeline->store()->index()->ownership.striping.count < striping.count)
      HELIUM_TRY(timeline->store()->narrow(striping));
  }
  if (options_.shard_bug != ShardBug::kNarrowsBeforeCopies)
    std::erase_if(trees, [&](const auto& tree) {  // After a failover, only the index of a branch may show that the tree
                                                  // has already narrowed.
      const auto root = find(tree.first);
      return !(root && (*root)->shard_count() == striping.count) && !other_shards_->check_in_step(tree.second);
    });
  for (const auto& [root_id, tree] : trees) {
    HELIUM_ASSIGN(const auto root, find(root_id));
    HELIUM_TRY(root->store()->narrow(striping));
    HELIUM_TRY(root->store()->remote().upload());
  }
  return !trees.empty();
}

Status Tenant::update_other_shards(Urgency urgency, std::optional<TimelineId> next_promotion) {
  if (id_.number != 0) return {};
  HELIUM_ASSIGN(const ShardMap map, other_shards_->map());
  Status updated;
  for (bool is_needed = map.count() > 1; is_needed;) {
    updated = for_other_shards(
        urgency == Urgency::kIfHealthy ? map.serving_count() : map.count(),
        [&](uint32_t number) { return update_shard(map.shard(id(), number), urgency, next_promotion); });
    HELIUM_ASSIGN(is_needed, narrow_copied_trees(map));
  }
  return updated;
}

// Succeeds if no split is running, and each shard has all timelines and owns only its own blocks.
Status Tenant::bring_shards_in_step(std::optional<TimelineId> next_promotion) {
  if (id_.number != 0) return {};
  HELIUM_ASSIGN(const ShardMap map, other_shards_->map());
  if (map.count() == 1) return {};
  if (map.phase != SplitPhase::kNone)
    return fail(ErrorCode::kUnavailable, "the project is being split", "Try again when the split has ended.");
  std::vector<TimelineUpdate> wanted;
  const auto add_uploaded = [&](const TimelineEntry& entry) -> Status {
    HELIUM_ASSIGN(const auto timeline, find(entry.id.timeline));
    if (!timeline->store()->remote().uploaded_summary()) HELIUM_TRY(timeline->store()->remote().upload());
    wanted.push_back({{entry.id.timeline, entry.ancestor_id, timeline->start_lsn(), map.count()}});
    return {};
  };
  for (const TimelineEntry& entry : timelines()) {
    // The damage that a rebuild repairs may prevent an upload.
    if (const MutexLock lock(mutex_); being_rebuilt_.contains(entry.id.timeline)) continue;
    if (is_withheld(entry.id.timeline)) continue;
    if (Status added = add_uploaded(entry); !added && !was_timeline_deleted(entry.id.timeline)) return added;
  }
  HELIUM_TRY(update_other_shards(Urgency::kAlways, next_promotion));
  std::erase_if(wanted, [&](const TimelineUpdate& each) { return !find_entry(each.description.id); });
  return other_shards_->check_in_step(wanted);
}

void Tenant::wait_until_copied(const TimelineId& root, const std::atomic<bool>& canceled) {
  for (; !canceled && check_active() && find(root); std::this_thread::sleep_for(std::chrono::milliseconds(100))) {
    (void)update_other_shards(Urgency::kWhenDue);
    if (other_shards_->can_serve(root)) return;
  }
}

// --- The map and splits ---

// After a failure, the map may or may not be stored, so it is unknown until load_shard_map() has run.
Status Tenant::store_shard_map(const ShardMap& map) {
  HELIUM_TRY(stores_.remote()->confirm_ownership());
  Status stored = write_shard_map(*options_.object_store, id(), map);
  if (stored) stored = stores_.remote()->confirm_ownership();
  if (!stored)
    stored = fail(ErrorCode::kUnavailable, "could not store the shard map: " + stored.error().message, "Try again.");
  if (stored) (void)options_.store.disk->replace_file(dir(options_, id_) / "shard_map", encode_shard_map(map));
  other_shards_->set_map(stored ? Result<ShardMap>(map) : fail(stored.error()));
  return stored;
}

Status Tenant::load_shard_map() {
  if (id_.number != 0 || other_shards_->map()) return {};
  const MutexLock lock(shard_map_mutex_);
  if (other_shards_->map()) return {};
  Result<ShardMap> map = stores_.remote() ? read_shard_map(*options_.object_store, id()) : ShardMap();
  const ShardMap local =
      decode_shard_map(options_.store.disk->read_all(dir(options_, id_) / "shard_map").value_or(Bytes()))
          .value_or(ShardMap());
  // The local copy is written second, so a store with an older map has lost one.
  const bool is_lost = stores_.remote() && map && map->epoch < local.epoch;
  if (is_lost) map = local;
  for (const TimelineEntry& entry : timelines())
    if (map && entry.timeline && entry.timeline->shard_count() > map->serving_count())
      map = fail(ErrorCode::kCorrupt,
                 fmt::format("tenant {} has {} shards, but its shard map lists {}", id_, entry.timeline->shard_count(),
                             map->serving_count()),
                 fmt::format("Restore the objects under '{}' in the object store.", shard_map_prefix(id())));
  may_have_discarded_shards_ = map && map->epoch > 0;
  if (map && map->phase == SplitPhase::kCopying) {
    ++map->epoch;  // A commit or cancellation that is still in flight must not take effect unnoticed.
    return store_shard_map(*map);
  }
  if (map && (is_lost || map->epoch > local.epoch)) return store_shard_map(*map);
  other_shards_->set_map(map);
  HELIUM_TRY(std::move(map));
  return {};
}

bool Tenant::has_shard_work() const {
  return may_have_discarded_shards_ || other_shards_->map().value_or(ShardMap()).count() > 1;
}

Status Tenant::delete_discarded_shards() {
  if (!may_have_discarded_shards_.exchange(false)) return {};
  const Result<ShardMap> map = other_shards_->map();
  // A shard from a later epoch belongs to a split that began after the map was read.
  const auto is_discarded = [&](const ShardId& shard) { return shard.split <= map->epoch && !map->lists(shard); };
  const Status deleted = map ? shard_client_.delete_shards(id(), is_discarded) : fail(map.error());
  if (!deleted) may_have_discarded_shards_ = true;
  return deleted;
}

Status Tenant::check_may_commit() const {
  const TreeDescription tree = describe_tree();
  HELIUM_TRY(tree.completeness);
  return other_shards_->check_may_commit(tree.timelines);
}

Status Tenant::split(SplitStep step, const SplitRequest& request) {
  if (!stores_.remote()) return fail(ErrorCode::kInvalid, "a split needs an object store");
  HELIUM_TRY(check_active());
  HELIUM_TRY(load_shard_map());
  const MutexLock restructure_lock(restructure_mutex_, std::try_to_lock);
  if (!restructure_lock.owns_lock())
    return fail(ErrorCode::kUnavailable, "a promotion, a rebuild or another step of a split is running",
                "Try again later.");
  HELIUM_ASSIGN(const ShardMap before, other_shards_->map());
  HELIUM_ASSIGN(const ShardMap after, map_after_step(before, step, request));
  if (after == before) return {};
  if (step == SplitStep::kBegin) {
    HELIUM_TRY(stores_.check_no_promotion());
    HELIUM_TRY(upload());  // The new shards then have little WAL to ingest.
    HELIUM_TRY(describe_tree().completeness);
    HELIUM_TRY(bring_shards_in_step());
  } else if (step == SplitStep::kCommit) {
    HELIUM_TRY(update_other_shards(Urgency::kAlways));
    HELIUM_TRY(check_may_commit());
  }
  {
    const std::shared_lock tree_lock(tree_mutex_);  // It excludes the deletion of the tenant.
    const MutexLock lock(shard_map_mutex_);
    HELIUM_TRY(check_active());
    HELIUM_TRY(store_shard_map(after));
  }
  log::info("shard map changed",
            {{"tenant", id()}, {"epoch", after.epoch}, {"shards", after.count()}, {"phase", enum_name(after.phase)}});
  // Maintenance repeats the rest if it fails.
  if (step == SplitStep::kFinish) (void)update_other_shards(Urgency::kIfHealthy);
  if (step == SplitStep::kCancel) may_have_discarded_shards_ = true;
  (void)delete_discarded_shards();
  return {};
}

Result<ShardsStatus> Tenant::shards_status() const {
  HELIUM_TRY(check_active());
  ShardsStatus status{.shards = {{.id = to_string(id_)}}};
  HELIUM_ASSIGN(status.map, other_shards_->map());
  for (const TimelineEntry& entry : timelines())
    if (entry.timeline) status.shards[0].add(entry.report(), entry.receiver->known_commit_lsn());
  const TreeDescription tree = describe_tree();
  for (uint32_t number = 1; number < status.map.count(); ++number)
    status.shards.push_back(other_shards_->status(status.map.shard(id(), number), tree.timelines));
  status.is_ready = status.map.phase == SplitPhase::kCopying && check_may_commit();
  other_shards_->request_fresh_reports(Clock::now());
  return status;
}

}  // namespace helium::pageserver
