#include "pageserver/tenant/tenant.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "pageserver/layer/partial_dir.h"
#include "pageserver/tenant/attach_stamp.h"
#include "pageserver/format.h"
#include "pageserver/wal/offloaded_wal.h"

namespace helium::pageserver {
namespace {

constexpr std::string_view kTenantMarker = "helium tenant 1\n";
constexpr std::chrono::seconds kFirstAttachTimeout{10};
constexpr size_t kMaxAwaitedTimelines = 10'000;

layer::StoreOptions store_options_of(const TenantsOptions& options, const ShardId& tenant) {
  layer::StoreOptions store = options.store;
  store.account = TenantAccount::of(tenant.tenant);
  if (options.object_store)
    store.remote = std::make_shared<layer::RemoteTenant>(options.object_store, tenant, options.address);
  return store;
}

void close_entry(const TimelineEntry& entry) {
  if (!entry.timeline) return;
  entry.timeline->close();
  entry.receiver->stop();
}

Status flush_and_upload(const TimelineEntry& entry) {
  if (!entry.timeline) return {};
  HELIUM_TRY(entry.timeline->checkpoint());
  auto& remote = entry.timeline->store()->remote();
  return remote.uploaded_lsn() != entry.timeline->disk_consistent_lsn() ? remote.upload() : Status();
}

}  // namespace

std::vector<HostPort> TimelineEntry::wal_sources(const std::vector<HostPort>& extra) const {
  std::vector<HostPort> sources = receiver->known_sources();
  for (const HostPort& safekeeper : extra)
    if (std::ranges::find(sources, safekeeper) == sources.end()) sources.push_back(safekeeper);
  return sources;
}

std::filesystem::path Tenant::dir(const TenantsOptions& options, const ShardId& id) {
  return options.data_dir / "tenants" / to_string(id);
}

Status Tenant::make_dir(const TenantsOptions& options, const ShardId& id) {
  Disk& disk = *options.store.disk;
  layer::PartialDir new_dir(disk, dir(options, id));
  HELIUM_TRY(new_dir.clear());
  HELIUM_TRY(disk.make_dirs(new_dir.path() / "timelines"));
  HELIUM_TRY(disk.replace_file(new_dir.path() / "tenant", as_bytes(kTenantMarker)));
  HELIUM_TRY(new_dir.publish());
  new_dir.keep();
  return {};
}

// --- Lifecycle ---

Tenant::Tenant(const ShardId& id, const TenantsOptions& options, AttachMode attach_mode,
               std::optional<uint64_t> assignment, std::function<void(const TimelineEntry&)> on_added)
    : id_(id),
      options_(options),
      on_added_(std::move(on_added)),
      attach_mode_(attach_mode),
      assignment_(assignment),
      loaded_at_(options.store.clock()),
      stores_(dir(options, id), store_options_of(options, id), options.owner),
      heat_map_(dir(options, id), options.store) {
  const Status loaded = load();
  if (loaded) return;
  broken_reason_ = loaded.error().full_text();
  log::error("could not load tenant", {{"tenant", to_string(id)}, {"error", broken_reason_}});
  for (const std::string& name :
       options.store.disk->list_dirs(dir(options, id) / "timelines").value_or(std::vector<std::string>()))
    if (const auto timeline = parse_timeline_id(name))
      timelines_[*timeline] = {.id = {id.tenant, *timeline},
                               .broken_reason = "its tenant is broken: " + broken_reason_};
}

Status Tenant::load() {
  const std::filesystem::path marker = dir(options_, id_) / "tenant";
  for (const std::filesystem::path& needed : {marker, dir(options_, id_) / "timelines"})
    if (!options_.store.disk->exists(needed)) return fail(ErrorCode::kCorrupt, layer::missing_file_message(needed));
  HELIUM_ASSIGN(const Bytes content, options_.store.disk->read_all(marker));
  if (as_text(content) != kTenantMarker)
    return fail(ErrorCode::kCorrupt,
                "'" + marker.string() + "' is damaged, or was written by a later version of Helium");
  HELIUM_TRY(stores_.load());
  sync_timelines_with_stores();
  return stores_.remote() ? Status() : load_shard_map();
}

TimelineEntry Tenant::open_entry(const layer::TenantStore::Member& member, std::shared_ptr<Timeline> ancestor) const {
  TimelineEntry entry{
      .id = {id_.tenant, member.id}, .ancestor_id = member.ancestor_id, .broken_reason = member.broken_reason};
  if (!member.store) return entry;
  TimelineOptions options = options_.timeline;
  options.shard_number = id_.number;
  options.shard_split = id_.split;
  options.other_shards_lsn = std::bind_front(&OtherShards::uploaded_lsn, other_shards_);
  if (member.ancestor_id && !ancestor) {
    entry.broken_reason = "its ancestor " + to_string(*member.ancestor_id) + " is not loaded";
  } else if (auto timeline = Timeline::attach(entry.id, member.store, std::move(ancestor), options)) {
    entry.timeline = std::move(*timeline);
    entry.receiver = std::make_shared<WalReceiver>(entry.timeline);
    if (const auto end = offloaded_wal_ends_.find(member.id); end != offloaded_wal_ends_.end())
      entry.timeline->note_committed(end->second);
  } else {
    entry.broken_reason = timeline.error().full_text();
  }
  return entry;
}

// All timelines are opened before any of them ingests WAL. Each branch makes its ancestor store a WalPosition (the
// state needed to start there) at the branch point, and the ancestor can do that only while it ingests that record.
void Tenant::sync_timelines_with_stores() {
  std::map<TimelineId, TimelineEntry> removed, current;
  {
    const MutexLock lock(mutex_);
    removed = timelines_;
  }
  std::vector<TimelineEntry> added;
  for (const layer::TenantStore::Member& member : stores_.members()) {
    const TimelineEntry& before = removed[member.id];
    if (before.timeline && before.timeline->store() == member.store) {
      current.insert(removed.extract(member.id));
      continue;
    }
    const auto ancestor = current.find(member.ancestor_id.value_or(TimelineId()));
    const TimelineEntry& entry = current[member.id] =
        open_entry(member, ancestor == current.end() ? nullptr : ancestor->second.timeline);
    if (entry.timeline)
      added.push_back(entry);
    else if (entry.broken_reason != before.broken_reason)
      log::error("could not load timeline", {{"timeline", to_string(entry.id)}, {"error", entry.broken_reason}});
  }
  if (!added.empty()) loaded_at_ = options_.store.clock();
  {
    const MutexLock lock(mutex_);
    timelines_.swap(current);
  }
  for (const auto& [id, entry] : removed) close_entry(entry);
  for (const TimelineEntry& entry : added) on_added_(entry);
}

Status Tenant::check_active() const {
  if (!broken_reason_.empty())
    return fail(ErrorCode::kCorrupt, fmt::format("tenant {} is broken: {}", id_, broken_reason_));
  HELIUM_TRY(stores_.check_attached());
  if (is_closed_)
    return fail(ErrorCode::kUnavailable, fmt::format("tenant {} is being closed on this pageserver", id_));
  return {};
}

Status Tenant::run_pending_work() {
  Status active = check_active();
  const bool has_no_pending_work = config() && !stores_.has_removals() && is_compared_with_store() &&
                                   (id_.number != 0 || (stores_.check_no_promotion() && other_shards_->map()));
  if (active ? has_no_pending_work : active.error().code != ErrorCode::kUnavailable) return active;
  HELIUM_ASSIGN(const auto exclusive_lock, lock_tree());
  if (is_closed_) return check_active();
  active = stores_.check_attached();
  if (!active) {
    active = check_may_claim();
    if (active) active = attach();
    loaded_at_ = options_.store.clock();
    sync_timelines_with_stores();
    const MutexLock lock(mutex_);
    attach_error_ = active ? "" : active.error().full_text();
  }
  if (active && !is_compared_with_store()) load_offloaded_wal_ends();
  first_attach_ended_ = true;
  HELIUM_TRY(active);
  HELIUM_TRY(finish_deletions());
  Status configured = load_shard_map();
  keep_first_error(configured, load_config());
  // Another shard finishes a promotion when shard 0 sends its choices.
  if (id_.number != 0 || stores_.check_no_promotion()) return configured;
  const Status promoted = stores_.finish_promotions([this] { sync_timelines_with_stores(); });
  return configured ? promoted : configured;
}

// All timelines are opened together, because an ancestor must know all its branch points before it ingests or compacts.
Status Tenant::attach() {
  layer::TakeoverEvents events;
  events.on_opened = [this] {
    const std::vector<layer::TenantStore::Member> members = stores_.members();
    {
      const MutexLock lock(mutex_);
      for (const layer::TenantStore::Member& member : members)
        if (!timelines_.contains(member.id)) not_ready_.insert(member.id);
    }
    sync_timelines_with_stores();
  };
  events.awaited = [this] {
    const MutexLock lock(mutex_);
    return awaited_;
  };
  bool is_first_batch = true;
  events.on_ready = [&](const std::vector<TimelineId>& ids) {
    {
      const MutexLock lock(mutex_);
      for (const TimelineId& id : ids) {
        not_ready_.erase(id);
        awaited_.erase(id);
      }
    }
    // From here on, a primary may start on a timeline that is ready.
    if (std::exchange(is_first_batch, false) && !is_compared_with_store()) load_offloaded_wal_ends();
  };
  const Status attached = stores_.attach(attach_mode_, assignment_, events);
  // After a failure, the timelines are served like those that were loaded from the disk without the object store.
  const MutexLock lock(mutex_);
  not_ready_.clear();
  awaited_.clear();
  return attached;
}

// An old image of the machine has the owner's name, so the claims alone would let it take the tenant from the original.
Status Tenant::check_may_claim() {
  if (!options_.check_marker || attach_mode_ != AttachMode::kOnlyIfOwner || generation() != 0) return {};
  Status marker = options_.check_marker();
  if (!marker && marker.error().code != ErrorCode::kFenced) return marker;
  if (!marker) {
    HELIUM_ASSIGN(const layer::Claim claim, stores_.remote()->newest_claim());
    if (claim.generation > 0 && !claim.names(options_.owner)) marker = {};  // The attach reports the other owner.
  }
  const MutexLock lock(mutex_);
  marker_refusal_ = marker;
  // The attach is retried, because `helium tenant attach` for any tenant ends the refusal.
  if (!marker) marker.error().code = ErrorCode::kUnavailable;
  return marker;
}

Status Tenant::check_primary_may_start() const {
  {
    const MutexLock lock(mutex_);
    if (!marker_refusal_)
      return fail(ErrorCode::kExists, marker_refusal_.error().message, marker_refusal_.error().hint);
  }
  // Read first_attach_ended_ before is_compared_with_store(). An attach sets them in the opposite order, so a
  // successful attach cannot be mistaken for a failed one.
  const bool has_tried = first_attach_ended_;
  if (is_compared_with_store()) return {};
  const bool is_late = Clock::now() - constructed_at_ > kFirstAttachTimeout;
  const std::filesystem::path directory = dir(options_, id_);
  if ((has_tried || is_late) && !has_foreign_attach_stamp(directory)) return {};
  // Return a retryable error while the attach may still succeed, or if another pageserver has taken the tenant over, so
  // that the primary waits for the new owner.
  if (!has_tried || !is_late || stores_.remote()->is_lost())
    return fail(ErrorCode::kUnavailable, fmt::format("tenant {} is being compared with the object store", id_));
  return fail(ErrorCode::kExists,
              "the pageserver has not reached the object store since the machine was booted or its directory was "
              "copied, so its state may be outdated and new commits could be lost",
              fmt::format("Make the object store available again; 'helium doctor' shows what is wrong. If you are sure "
                          "that no old image or copy was restored, delete '{}' and start the endpoint again.",
                          attach_stamp_file(directory).string()));
}

std::string Tenant::attach_error() const {
  const MutexLock lock(mutex_);
  return attach_error_;
}

void Tenant::load_offloaded_wal_ends() {
  std::map<TimelineId, Lsn> ingested;
  for (const TimelineEntry& entry : timelines())
    if (entry.timeline) ingested[entry.id.timeline] = entry.timeline->disk_consistent_lsn();
  Result<std::map<TimelineId, Lsn>> ends = list_offloaded_wal_ends(*options_.object_store, id_.tenant, ingested);
  if (!ends)
    return log::info("could not list the WAL in the object store",
                     {{"tenant", to_string(id_)}, {"error", ends.error()}});
  offloaded_wal_ends_ = std::move(*ends);
  for (const auto& [id, end_lsn] : offloaded_wal_ends_)
    if (const auto entry = find_entry(id); entry && entry->timeline) entry->timeline->note_committed(end_lsn);
  has_listed_wal_ = true;
  write_attach_stamp(dir(options_, id_));
}

Status Tenant::load_config() {
  const Result<Bytes> stored = stores_.read_config();
  if (!stored && stored.error().code != ErrorCode::kCorrupt) return fail(stored.error());
  const MutexLock lock(mutex_);
  config_ = stored ? apply_config_changes({}, as_text(*stored)) : fail(stored.error());
  if (!config_)
    config_ = fail(ErrorCode::kCorrupt,
                   "no history expires until the tenant's settings are set again: " + config_.error().message,
                   config_.error().hint);
  return config_ ? Status() : fail(config_.error());
}

Status Tenant::remove_from_store(const TenantsOptions& options, const ShardId& id) {
  ObjectStore& store = *options.object_store;
  if (id.number == 0) {
    HELIUM_TRY(ShardClient(options.object_store, options.shard_transport).delete_shards(id.tenant, [](const ShardId&) {
      return true;
    }));
    HELIUM_TRY(layer::remove_objects(store, shard_map_prefix(id.tenant)));
  }
  HELIUM_TRY(layer::RemoteTenant(options.object_store, id).remove_all());
  return id.number == 0 || options.shard_bug == ShardBug::kAnyShardRemovesWal
             ? layer::remove_objects(store, wal_prefix(id.tenant))
             : Status();
}

// Checks that the object store has a timeline and its local layers. A timeline that was created without a store
// exists only on this disk. A pageserver uploads what the store lacks when it attaches the tenant.
Status Tenant::check_in_store(const TimelineId& id, const layer::RemoteObjects& remote_objects) const {
  const auto local_only_error = [&](std::string_view what) {
    return fail(ErrorCode::kExists, fmt::format("{} {} is only on this pageserver's disk", what, id),
                "Attach the tenant to this pageserver so that it uploads the data (if it is already attached, "
                "restart the pageserver), or delete the timeline.");
  };
  if (remote_objects.indexes.empty()) return local_only_error("timeline");
  if (remote_objects.is_deleted()) return {};
  const std::filesystem::path layers = dir(options_, id_) / "timelines" / to_string(id) / "layers";
  layer::IndexFiles files;
  const Result<layer::TimelineIndex> index = stores_.remote()->get_index(id, remote_objects.newest(), &files);
  if (!index) {
    // The store may have lost an edit file together with layers.
    if (const auto entry = find_entry(id); !files.edit_files.empty() && entry && entry->timeline)
      return local_only_error("the index of timeline");
    const ErrorCode code = index.error().code;
    const bool is_broken =
        code == ErrorCode::kCorrupt || code == ErrorCode::kTruncated || code == ErrorCode::kUnsupportedVersion;
    // An undecodable index does not fail this check. The tenant's next owner reports that timeline as broken.
    return is_broken ? Status() : fail(ErrorCode::kUnavailable, index.error().message, index.error().hint);
  }
  for (const layer::LayerDesc& desc : index->layout.layers()) {
    const std::string name = layer_name(desc);
    const auto object = remote_objects.layers.find(name);
    const bool is_stored = object != remote_objects.layers.end() && object->second == desc.file_size;
    if (!is_stored && options_.store.disk->exists(layers / name))
      return local_only_error("layer " + name + " of timeline");
  }
  return {};
}

Status Tenant::check_all_in_store() const {
  if (!stores_.remote())
    return fail(ErrorCode::kExists, "there is no object store, so the pageserver's disk has the "
                                    "only copy of the tenant");
  const std::vector<TimelineEntry> entries = timelines();
  HELIUM_ASSIGN(auto remote_objects, stores_.remote()->list());
  for (const TimelineEntry& entry : entries)
    HELIUM_TRY(check_in_store(entry.id.timeline, remote_objects[entry.id.timeline]));
  return {};
}

Status Tenant::upload() {
  HELIUM_TRY(check_active());
  for (const TimelineEntry& entry : timelines())
    if (Status done = flush_and_upload(entry); !done && !was_timeline_deleted(entry.id.timeline)) return done;
  return {};
}

bool Tenant::was_timeline_deleted(const TimelineId& id) {
  const std::shared_lock lock(tree_mutex_);  // This waits for a deletion that has begun.
  const Result<TimelineEntry> entry = find_entry(id);
  return !entry && entry.error().code == ErrorCode::kNotFound && check_active();
}

Status Tenant::release_ownership(std::string_view successor) {
  HELIUM_ASSIGN(const auto exclusive_lock, lock_tree());
  const std::shared_ptr<layer::RemoteTenant>& remote = stores_.remote();
  const bool keeps_data = successor != layer::Claim::kDeleted;
  if (keeps_data && !remote)
    return fail(ErrorCode::kInvalid, "cannot detach the tenant without an object store: the pageserver's disk has "
                                     "the only copy");
  Status ownership = remote ? check_active() : Status();
  if (ownership && remote) ownership = remote->confirm_ownership();
  if (!ownership && (!keeps_data || ownership.error().code != ErrorCode::kFenced)) return ownership;
  if (keeps_data && ownership) {
    HELIUM_TRY(finish_deletions());
    for (const TimelineEntry& entry : timelines()) HELIUM_TRY(flush_and_upload(entry));
  }
  if (keeps_data) HELIUM_TRY(check_all_in_store());
  close();
  if (!ownership || !remote) return {};
  return layer::RemoteTenant(remote->store(), id_)
      .claim({remote->generation() + 1, std::string(successor), remote->assignment()});
}

void Tenant::stop() {
  const auto exclusive_lock = cancel_imports_and_lock_tree();
  for (const TimelineEntry& entry : timelines()) {
    if (!entry.timeline || entry.timeline->is_closed()) continue;
    entry.timeline->cancel_waiters();  // Ingest may be waiting for free space on a full disk.
    entry.receiver->stop();
    // Data that is not flushed can be ingested again from the WAL.
    if (auto status = entry.timeline->checkpoint(); !status)
      log::info("could not flush timeline while stopping its tenant",
                {{"timeline", to_string(entry.id)}, {"error", status.error()}});
  }
  close();
}

void Tenant::stop_if_lost_for(layer::UnixSeconds seconds) {
  if (lost_at_ == 0) lost_at_ = options_.store.clock();
  if (!is_closed_ && options_.store.clock() - lost_at_ >= seconds) stop();
}

void Tenant::stop_if_lost() {
  const Status ownership = stores_.remote() ? stores_.remote()->confirm_ownership() : Status();
  if (!ownership && ownership.error().code == ErrorCode::kFenced) stop();
}

void Tenant::close() {
  is_closed_ = true;
  for (const TimelineEntry& entry : timelines()) close_entry(entry);
  stores_.stop();
}

// --- Lookup ---

Result<TimelineEntry> Tenant::find_entry(const TimelineId& id) const {
  const MutexLock lock(mutex_);
  if (const auto found = timelines_.find(id); found != timelines_.end()) return found->second;
  if (!broken_reason_.empty()) HELIUM_TRY(check_active());
  // Attaching loads the tenant's settings last. While they are missing, the attach may still find this timeline.
  if (!config_ && config_.error().code == ErrorCode::kUnavailable)
    return fail(ErrorCode::kUnavailable, fmt::format("tenant {} is not attached yet", id_));
  if (id_.number != 0 && !stores_.is_deleted(id))
    return fail(ErrorCode::kUnavailable, fmt::format("shard {} does not have timeline {} yet", id_, id));
  return fail(ErrorCode::kNotFound, fmt::format("tenant {} has no timeline {}", id_, id));
}

Result<std::shared_ptr<Timeline>> Tenant::find(const TimelineId& id) const {
  Result<TimelineEntry> found = find_entry(id);
  {
    const MutexLock lock(mutex_);
    if (not_ready_.contains(id))
      found = fail(ErrorCode::kUnavailable, fmt::format("timeline {} is being attached", id));
    if (!found && found.error().code == ErrorCode::kUnavailable && awaited_.size() < kMaxAwaitedTimelines)
      awaited_.insert(id);
  }
  HELIUM_ASSIGN(const TimelineEntry entry, std::move(found));
  if (!entry.timeline)
    return fail(ErrorCode::kCorrupt, fmt::format("timeline {} is broken: {}", id, entry.broken_reason));
  if (entry.timeline->is_closed())
    return fail(ErrorCode::kUnavailable, fmt::format("timeline {} is closed on this pageserver", id));
  return entry.timeline;
}

std::vector<TimelineEntry> Tenant::timelines() const {
  const MutexLock lock(mutex_);
  std::vector<TimelineEntry> entries;
  entries.reserve(timelines_.size());
  for (const auto& [id, entry] : timelines_) entries.push_back(entry);
  return entries;
}

// Passes the hint that `safekeeper` has WAL up to `upto` to the timeline's WAL receiver, and also to those of ancestors
// that have not reached the branch point. These ancestors must catch up first. The same safekeeper may have their WAL,
// and they might not learn that from the broker.
void Tenant::hint_source(const TimelineId& id, const HostPort& safekeeper, Lsn upto) const {
  for (auto entry = find_entry(id); entry && entry->timeline; entry = find_entry(*entry->ancestor_id)) {
    entry->receiver->on_hint(safekeeper, upto);
    if (entry->timeline->has_inherited_data()) return;
    upto = entry->timeline->ancestor_lsn();
  }
}

// --- Promotion and deletion ---

Status Tenant::promote(const TimelineId& id) {
  HELIUM_TRY(check_active());
  HELIUM_TRY(find(id));
  HELIUM_TRY(load_shard_map());
  const MutexLock lock(restructure_mutex_);
  if (const auto unfinished = stores_.first_unfinished_promotion()) HELIUM_TRY(promote_here(*unfinished, std::nullopt));
  if (options_.shard_bug != ShardBug::kPromotesWithoutPreparation) HELIUM_TRY(bring_shards_in_step(id));
  HELIUM_TRY(promote_here(id, std::nullopt));
  (void)update_other_shards(Urgency::kAlways);  // A shard serves the same pages until it has followed.
  return {};
}

Status Tenant::promote_here(const TimelineId& id, const layer::TenantStore::Choices& choices) {
  HELIUM_TRY(check_active());
  HELIUM_ASSIGN(const auto exclusive_lock, lock_tree());
  HELIUM_TRY(check_active());
  HELIUM_ASSIGN(const std::shared_ptr<Timeline> timeline, find(id));
  if (!timeline->has_inherited_data()) return fail(timeline->ancestor_lag_error());
  for (Timeline* each = timeline.get(); each != nullptr; each = each->ancestor().get()) HELIUM_TRY(each->checkpoint());
  is_promoting_ = true;
  const Status promoted = stores_.promote(id, [this] { sync_timelines_with_stores(); }, choices);
  is_promoting_ = false;
  return promoted;
}

Status Tenant::delete_timeline(const TimelineId& id) {
  HELIUM_TRY(delete_timeline_here(id));
  (void)update_other_shards(Urgency::kIfHealthy);  // Maintenance repeats it.
  return {};
}

Status Tenant::delete_timeline_here(const TimelineId& id) {
  HELIUM_TRY(check_active());
  HELIUM_ASSIGN(const auto exclusive_lock, lock_tree(/*during_backups=*/true));
  HELIUM_TRY(check_active());
  if (const auto timeline = find(id); id_.number == 0 && timeline && (*timeline)->fence().has_primary())
    return fail(ErrorCode::kExists, fmt::format("cannot delete timeline {} while a compute uses it", id),
                "Stop its endpoint first.");
  const Status removed = stores_.remove(id);
  sync_timelines_with_stores();
  return removed ? finish_deletions() : removed;
}

Status Tenant::finish_deletions() {
  return stores_.finish_removals([&](const TimelineId& timeline) {
    wal_expiry_.invalidate(timeline);
    return options_.object_store && id_.number == 0
               ? layer::remove_objects(*options_.object_store, wal_prefix(id_.tenant) + to_string(timeline) + "/")
               : Status();
  });
}

// --- Heat maps ---

Status Tenant::set_heat_map_uploads(bool is_enabled) {
  if (is_enabled && !stores_.remote()) return fail(ErrorCode::kInvalid, "a heat map needs an object store");
  if (is_enabled) HELIUM_TRY(check_active());
  return heat_map_.set_enabled(is_enabled);
}

Result<bool> Tenant::upload_heat_map() {
  if (!stores_.remote()) return fail(ErrorCode::kInvalid, "a heat map needs an object store");
  HELIUM_TRY(check_active());
  // The lock keeps the upload from following the tenant's deletion, which would leave the object behind.
  const std::shared_lock lock(tree_mutex_);
  HELIUM_TRY(check_active());
  return heat_map_.upload(stores_);
}

// --- History retention ---

Result<TenantConfig> Tenant::config() const {
  const MutexLock lock(mutex_);
  return config_;
}

Result<TenantConfig> Tenant::change_config(std::string_view json_text) {
  HELIUM_TRY(check_active());
  HELIUM_ASSIGN(const auto exclusive_lock, lock_tree(/*during_backups=*/true));
  HELIUM_TRY(check_active());
  const Result<TenantConfig> before = config();
  if (!before && before.error().code != ErrorCode::kCorrupt) return before;
  // The default retention period could be shorter than the lost one, and would remove history.
  constexpr TenantConfig kLost{.pitr_interval_seconds = UINT64_MAX};
  HELIUM_ASSIGN(const TenantConfig after, apply_config_changes(before.value_or(kLost), json_text));
  if (after.pitr_interval_seconds == kLost.pitr_interval_seconds)
    return fail(ErrorCode::kInvalid, "the tenant's settings are damaged, so its retention period is unknown",
                "Set the retention period too.");
  HELIUM_TRY(stores_.write_config(as_bytes(encode(after))));
  const MutexLock lock(mutex_);
  return config_ = after;
}

Status Tenant::repair_object(const TimelineId& id, const std::string& key) {
  if (!stores_.remote()) return fail(ErrorCode::kInvalid, "this pageserver has no object store");
  const std::shared_lock lock(tree_mutex_);  // It excludes deletions, and the release of the tenant.
  HELIUM_TRY(check_active());
  layer::RemoteTenant& remote = *stores_.remote();
  if (key == remote.claim_prefix()) return remote.repair_claim(options_.owner);
  if (id_.number == 0 && key == shard_map_prefix(id_.tenant)) {
    const MutexLock map_lock(shard_map_mutex_);
    HELIUM_ASSIGN(ShardMap map, other_shards_->map());
    ++map.epoch;  // A map is never replaced in place.
    return store_shard_map(map);
  }
  if (key == remote.config_prefix()) {
    HELIUM_ASSIGN(const TenantConfig current, config());
    return remote.put_config(as_bytes(encode(current)));
  }
  HELIUM_ASSIGN(const std::shared_ptr<Timeline> timeline, find(id));
  return timeline->store()->remote().repair(key);
}

Status Tenant::expire_history(layer::UnixSeconds now, std::optional<TimelineId> only_timeline) {
  if (id_.number != 0) return {};
  HELIUM_TRY(check_active());
  std::vector<TimelineEntry> entries;
  {
    const std::shared_lock lock(tree_mutex_);
    HELIUM_TRY(stores_.check_gc_allowed());
    if (!only_timeline) entries = timelines();
    if (only_timeline) {
      HELIUM_ASSIGN(entries.emplace_back(), find_entry(*only_timeline));
    }
  }
  // Let no lease expire during the first kHandoverPeriod after the tenant was loaded, because lease holders could not
  // renew while it was unavailable. Passing 0 as the current time achieves that.
  const layer::UnixSeconds leases_now = options_.store.clock() - loaded_at_ < layer::kHandoverPeriod ? 0 : now;
  Status first_error;
  for (const TimelineEntry& entry : entries) {
    if (!entry.timeline) continue;
    HELIUM_ASSIGN(const TenantConfig settings, config());
    // A restore continues where the slowest shard ends, so that history must remain.
    const Lsn limit =
        options_.shard_bug == ShardBug::kCutoffPassesShards ? Lsn::max() : entry.timeline->other_shards_lsn();
    const Lsn cutoff_lsn = retention_start_lsn(settings, entry.timeline->store()->index()->samples, now, limit);
    if (only_timeline) wal_expiry_.invalidate(*only_timeline);
    Status status = entry.timeline->advance_gc_cutoff(cutoff_lsn, leases_now);
    if (status) status = expire_wal(*entry.timeline);
    if (first_error) first_error = std::move(status);
  }
  return first_error;
}

Status Tenant::expire_wal(const Timeline& timeline) {
  // The lock excludes a rebuild, which needs the WAL. A rebuild either sees that WAL has expired or has already closed
  // this timeline.
  const std::shared_lock lock(tree_mutex_);
  return stores_.remote() ? wal_expiry_.expire(timeline, *stores_.remote()) : Status();
}

}  // namespace helium::pageserver
