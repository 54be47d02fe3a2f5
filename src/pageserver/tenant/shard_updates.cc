// Implements Tenant::apply_update(), with which a shard takes over the tree and the retention of shard 0.

#include <ranges>
#include <thread>

#include "pageserver/format.h"
#include "pageserver/tenant/tenant.h"

namespace helium::pageserver {
namespace {

// Longer work continues with the next update, so that it does not delay new branches.
constexpr std::chrono::seconds kTimePerUpdate{5};

std::vector<Lsn> retained_lsns_of(const TimelineDescription& timeline) {
  return std::vector<Lsn>(timeline.retained_lsns.begin(), timeline.retained_lsns.end());
}

Status check_same_origin(const layer::TimelineIndex& index, const TimelineDescription& wanted) {
  if (index.start_lsn == wanted.start_lsn &&
      (index.ancestor ? index.ancestor->id : TimelineId()) == wanted.ancestor_id.value_or(TimelineId()))
    return {};
  return fail(ErrorCode::kUnavailable,
              fmt::format("timeline {} has another ancestor or start than on shard 0", wanted.id));
}

Status check_may_copy(const layer::TimelineIndex& index, const TimelineDescription& wanted) {
  const auto is_retained = [&](Lsn lsn) { return index.retention.retains(layer::KeyRange::all(), lsn); };
  if (index.retention.cutoff_lsn > wanted.cutoff_lsn || !std::ranges::all_of(retained_lsns_of(wanted), is_retained))
    return fail(ErrorCode::kUnavailable,
                fmt::format("the history of timeline {} has changed during its copy", wanted.id));
  return check_same_origin(index, wanted);
}

}  // namespace

TimelineReport TimelineEntry::report() const {
  if (!timeline) return {.id = id.timeline, .error = broken_reason};
  const layer::StoreStats stats = timeline->store()->stats();
  const layer::RemoteTimeline& remote = timeline->store()->remote();
  const Lsn uploaded_lsn =
      std::max(remote.remote_consistent_lsn(), std::min(remote.uploaded_lsn(), timeline->start_lsn()));
  return {id.timeline, "", timeline->readable_lsn(), uploaded_lsn, stats.layer_file_bytes, stats.resident_bytes,
          // No job runs before the ancestor has reached the branch point. After a restore, it may never do so.
          timeline->has_inherited_data() ? stats.unfiltered_bytes : 0, timeline->ingest_error()};
}

Status Tenant::add_described_timeline(const TimelineDescription& wanted, const ShardMap& map,
                                      Clock::time_point deadline) {
  const std::shared_lock tree_lock(tree_mutex_);
  HELIUM_TRY(check_active());
  std::shared_ptr<Timeline> ancestor;
  if (wanted.ancestor_id) {
    HELIUM_ASSIGN(ancestor, find(*wanted.ancestor_id));
    if (!ancestor->store()->remote().uploaded_lsn().is_valid()) HELIUM_TRY(ancestor->store()->remote().upload());
  }
  const uint32_t count = id_.number < map.former_count() ? map.former_count() : map.count();
  const pg::BlockOwnership ownership =
      ancestor ? ancestor->store()->ownership() : pg::BlockOwnership{id_.number, {count, map.stripe_blocks}};
  layer::TimelineIndex index{wanted.id, wanted.start_lsn, wanted.start_lsn};
  if (id_.number >= wanted.shard_count) {
    HELIUM_ASSIGN(
        index, stores_.copy_layers(map.shard(id(), id_.number % wanted.shard_count), wanted.id, ownership, deadline));
    HELIUM_TRY(check_may_copy(index, wanted));
  } else if (ancestor) {
    index.ancestor = {*wanted.ancestor_id, wanted.start_lsn};
    index.metadata = encode(TimelineMetadata{ancestor->pg_version(), ancestor->system_identifier(), std::nullopt});
    index.ownership = ownership;
  } else {
    return fail(ErrorCode::kCorrupt, fmt::format("the object store has lost timeline {} of shard {}", wanted.id, id_));
  }
  HELIUM_ASSIGN(const auto store, stores_.add(std::move(index)));
  HELIUM_TRY(add_entry({wanted.id, wanted.ancestor_id, store}, ancestor));
  return {};
}

Status Tenant::apply_timeline(const TimelineUpdate& update, const ShardMap& map, Clock::time_point deadline) {
  const TimelineDescription& wanted = update.description;
  if (!pg::is_valid_shard_count(wanted.shard_count) || wanted.shard_count > map.count())
    return fail(ErrorCode::kInvalid, "invalid shard_count");
  if (!find_entry(wanted.id)) HELIUM_TRY(add_described_timeline(wanted, map, deadline));
  HELIUM_ASSIGN(const auto timeline, find(wanted.id));
  HELIUM_ASSIGN(const TimelineEntry entry, find_entry(wanted.id));
  layer::TimelineStore& store = *timeline->store();
  HELIUM_TRY(check_same_origin(*store.index(), wanted));
  if (timeline->readable_lsn() < update.readable_lsn && entry.receiver && entry.receiver->source().empty())
    for (const std::string& text : update.safekeepers)
      if (const auto safekeeper = parse_host_port(text)) hint_source(wanted.id, *safekeeper, update.readable_lsn);
  if (store.index()->ownership.striping.count < wanted.shard_count)
    HELIUM_TRY(store.narrow({wanted.shard_count, map.stripe_blocks}));
  // Only an index of this process proves how much WAL the shard no longer needs.
  if (!store.remote().remote_consistent_lsn().is_valid() && store.remote().uploaded_lsn() != store.start_lsn())
    HELIUM_TRY(store.remote().upload());
  // The description does not list the retained LSNs between its own cutoff and a later one.
  if (!wanted.cutoff_lsn.is_valid() || wanted.cutoff_lsn < store.gc_cutoff_lsn()) return {};
  return store.history().advance_gc_cutoff(wanted.cutoff_lsn, options_.store.clock(), retained_lsns_of(wanted));
}

// Shard 0 promotes only while all shards have the same tree, so at most one promotion is missing here.
Status Tenant::apply_promotion(const ShardUpdate& update) {
  const std::optional<TimelineId> unfinished = stores_.first_unfinished_promotion();
  if (unfinished && std::ranges::count(update.deleted, to_string(*unfinished)) > 0)
    return promote_here(*unfinished, layer::PromotionChoices());
  for (const TimelineUpdate& each : update.timelines) {
    const TimelineDescription& wanted = each.description;
    const Result<TimelineEntry> entry = find_entry(wanted.id);
    if (wanted.ancestor_id || !entry || !(unfinished ? unfinished == wanted.id : entry->ancestor_id.has_value()))
      continue;
    layer::PromotionChoices choices{.retained_lsns = retained_lsns_of(wanted)};
    for (const std::string& text : wanted.early_branches)
      choices.siblings.insert(parse_timeline_id(text).value_or(TimelineId()));
    HELIUM_TRY(promote_here(wanted.id, choices));
  }
  return stores_.check_no_promotion();
}

Status Tenant::upload_inherited_data(const TimelineId& id) {
  for (const TimelineEntry& entry : timelines()) HELIUM_TRY(find(entry.id.timeline));  // None may be broken.
  HELIUM_ASSIGN(const auto branch, find(id));
  for (const auto deadline = Clock::now() + kTimePerUpdate; !branch->has_inherited_data();
       std::this_thread::sleep_for(std::chrono::milliseconds(10)))
    if (!options_.store.scheduler || is_closed_ || Clock::now() > deadline) return fail(branch->ancestor_lag_error());
  for (auto each = branch->ancestor(); each; each = each->ancestor()) {
    HELIUM_TRY(each->checkpoint());
    HELIUM_TRY(each->store()->remote().upload());
  }
  return {};
}

Result<ShardReport> Tenant::apply_update(const ShardUpdate& update) {
  HELIUM_TRY(update.map.check());
  if (id_.number == 0 || !update.map.lists(id_))
    return fail(ErrorCode::kInvalid, fmt::format("the update is not for shard {}", id_));
  HELIUM_TRY(check_active());
  const MutexLock lock(restructure_mutex_, std::try_to_lock);
  if (!lock.owns_lock()) return fail(ErrorCode::kUnavailable, "an earlier update is still being applied");
  if (std::pair(update.generation, update.sequence) < last_update_)
    return fail(ErrorCode::kUnavailable, "a later update has been applied");
  if (update.generation != last_update_.first || update.address != last_sender_) {
    // The sender may be a former owner, or may have found this address in a copy of the object store.
    HELIUM_ASSIGN(const layer::Claim claim, layer::RemoteTenant(options_.object_store, id()).newest_claim());
    if (claim.generation != update.generation || claim.address != update.address)
      return fail(ErrorCode::kUnavailable, "the update is not from the owner of shard 0");
  }
  last_sender_ = update.address;
  last_update_ = {update.generation, update.sequence};
  // A former owner would report on a shard that computes no longer use.
  if (update.wants_all_timelines || update.next_promotion) HELIUM_TRY(stores_.remote()->confirm_ownership());
  // The deletions below run even after an error, because a broken timeline prevents a promotion.
  const Status promoted = apply_promotion(update);

  std::map<TimelineId, Status> results;
  const auto deadline = Clock::now() + kTimePerUpdate;
  for (const TimelineUpdate& each : update.timelines)
    if (promoted) results[each.description.id] = apply_timeline(each, update.map, deadline);
  std::vector<TimelineId> deleted;
  for (const std::string& text : update.deleted) deleted.push_back(parse_timeline_id(text).value_or(TimelineId()));
  const auto try_delete = [&](const TimelineId& id) {
    const Status status = results[id] = delete_timeline_here(id);
    return (status || status.error().code == ErrorCode::kNotFound) && results.erase(id) > 0;
  };
  while (std::erase_if(deleted, try_delete) > 0) continue;  // Each round frees the ancestors for the next one.
  HELIUM_TRY(promoted);
  if (update.next_promotion) HELIUM_TRY(upload_inherited_data(*update.next_promotion));

  if (update.wants_all_timelines)
    for (const TimelineEntry& entry : timelines()) results[entry.id.timeline];
  ShardReport report{.generation = generation()};
  for (const auto& [id, status] : results) {
    const Result<TimelineEntry> entry = find_entry(id);
    report.timelines.push_back(entry ? entry->report() : TimelineReport{.id = id, .error = entry.error().message});
    if (is_withheld(id)) report.timelines.back().uploaded_lsn = Lsn();
    if (!status) report.timelines.back().error = status.error().message;
  }
  HELIUM_TRY(check_active());
  return report;
}

}  // namespace helium::pageserver
