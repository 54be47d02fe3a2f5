#include "pageserver/layer/tree/tenant_store.h"

#include "common/base/log.h"
#include "common/base/quantity.h"
#include "common/base/threads/mutex.h"
#include "pageserver/layer/store_state.h"
#include "pageserver/layer/partial_dir.h"
#include "pageserver/layer/layer_template.h"

namespace helium::layer {
namespace {

// Creating a branch waits for an ancestor's upload only if at most this many bytes remain to be uploaded.
constexpr uint64_t kAwaitedUploadBytesMax = 512 << 20;

// Orders the timelines so that each comes after its ancestor, unless they form a cycle.
std::vector<TimelineId> ancestors_first(std::map<TimelineId, std::optional<TimelineId>> ancestors) {
  std::vector<TimelineId> order;
  while (!ancestors.empty()) {
    std::vector<TimelineId> lineage;
    for (auto next = ancestors.extract(ancestors.begin()); next;
         next = ancestors.extract(next.mapped().value_or(TimelineId()))) {
      lineage.push_back(next.key());
    }
    order.insert(order.end(), lineage.rbegin(), lineage.rend());
  }
  return order;
}

Status retry_while_allowed(const TenantStore::ShouldRetry& should_retry, const std::function<Status()>& step) {
  Status status = step();
  while (!status && should_retry && should_retry(status.error())) status = step();
  return status;
}

}  // namespace

std::filesystem::path TenantStore::dir_of(const TimelineId& id, std::string_view suffix) const {
  return dir_ / "timelines" / (to_string(id) += suffix);
}

std::optional<TenantStore::Member> TenantStore::find(const TimelineId& id) const {
  const MutexLock lock(mutex_);
  const auto found = members_.find(id);
  return found == members_.end() ? std::nullopt : std::optional(found->second);
}

void TenantStore::put(Member member) {
  const MutexLock lock(mutex_);
  if (member.former_ancestor.is_valid())
    promotions_.insert(member.id);
  else
    promotions_.erase(member.id);
  std::swap(members_[member.id], member);
}

std::vector<TenantStore::Member> TenantStore::members() const {
  const MutexLock lock(mutex_);
  std::map<TimelineId, std::optional<TimelineId>> ancestors;
  for (const auto& [id, member] : members_) ancestors[id] = member.ancestor_id;
  std::vector<Member> members;
  for (const TimelineId& id : ancestors_first(std::move(ancestors))) members.push_back(members_.at(id));
  return members;
}

void TenantStore::stop() {
  for (const Member& member : members()) {
    if (member.store) member.store->stop();
  }
}

// --- loading ---

Status TenantStore::load() {
  Disk& disk = *options_.disk;
  HELIUM_ASSIGN(const std::vector<std::string> dirs, disk.list_dirs(dir_ / "timelines"));
  std::map<TimelineId, Result<TimelineIndex>> indexes;
  for (const auto& [id, error] : unreadable_) indexes.emplace(id, fail(error));
  for (const std::string& name : dirs) {
    const auto id = parse_timeline_id(name.substr(0, name.find('.')));
    if (!id) continue;
    if (name == to_string(*id)) {
      indexes.emplace(*id, read_index(disk, dir_of(*id)));
    } else if (PartialDir::final_name_of(name) == to_string(*id)) {
      PartialDir::remove(disk, dir_ / "timelines" / name);
    } else if (name == dir_of(*id, kDeletedSuffix).filename()) {
      const MutexLock lock(mutex_);
      removals_[*id];
    }
  }
  std::map<TimelineId, std::optional<TimelineId>> ancestors;
  for (const auto& [id, index] : indexes)
    ancestors[id] = index && index->ancestor ? std::optional(index->ancestor->id) : std::nullopt;
  {
    const MutexLock lock(mutex_);
    members_.clear();
    promotions_.clear();
  }
  for (const TimelineId& id : ancestors_first(std::move(ancestors))) put(open(id, indexes.extract(id).mapped()));
  return {};
}

TenantStore::Member TenantStore::open(const TimelineId& id, const Result<TimelineIndex>& index) const {
  Member member{.id = id, .may_hide_branch_point = true};
  if (!index) {
    member.broken_reason = index.error().code == ErrorCode::kNotFound ? missing_file_message(dir_of(id) / "index")
                                                                      : index.error().full_text();
    // If the local index has an unsupported format, treat it as having the highest possible generation, so that
    // no index from the object store counts as newer and replaces it.
    if (index.error().code == ErrorCode::kUnsupportedVersion) member.loaded_version.generation = UINT32_MAX;
    return member;
  }
  if (index->timeline_id != id) {
    member.broken_reason =
        "'" + (dir_of(id) / "index").string() + "' belongs to another timeline, " + to_string(index->timeline_id);
    return member;
  }
  member.loaded_version = index->version;
  member.former_ancestor = index->former_ancestor;
  member.may_hide_branch_point = index->ancestor.has_value();
  if (index->ancestor) member.ancestor_id = index->ancestor->id;
  const auto resolve = [&](const TimelineId& ancestor_id) -> Result<std::shared_ptr<TimelineStore>> {
    const std::optional<Member> ancestor = find(ancestor_id);
    // The branch point is at risk from garbage collection only if the ancestor exists but is broken. A working ancestor
    // is told to retain it in TimelineStore::open(), and a missing one has no history to lose.
    member.may_hide_branch_point = ancestor && !ancestor->store;
    if (ancestor && ancestor->store) return ancestor->store;
    return fail(ErrorCode::kNotFound, "ancestor timeline " + to_string(ancestor_id) + " is missing or broken");
  };
  auto store = TimelineStore::open(dir_of(id), resolve, options_);
  if (store)
    member.store = std::move(*store);
  else
    member.broken_reason = store.error().full_text();
  return member;
}

Status TenantStore::reopen(const TimelineId& id, std::optional<Bytes> metadata) {
  if (const std::optional<Member> member = find(id); member && member->store) member->store->stop();
  const auto make_empty = [&]() -> Status {
    HELIUM_ASSIGN(const TimelineIndex old, read_index(*options_.disk, dir_of(id)));
    return put_local_index(old.emptied(*metadata));
  };
  Status emptied = metadata ? make_empty() : Status();
  put(open(id, read_index(*options_.disk, dir_of(id))));
  is_attached_ = false;  // the new store must be compared with the object store again
  return emptied;
}

// --- creating and deleting ---

Result<std::shared_ptr<TimelineStore>> TenantStore::create(CreateOptions create,
                                                           const std::function<Status(TimelineStore&)>& fill,
                                                           const ShouldRetry& should_retry, const LayerTemplate* base) {
  HELIUM_TRY(check_attached());
  HELIUM_TRY(check_no_promotion());
  HELIUM_TRY(retry_while_allowed(should_retry, [&] { return upload_ancestors(create); }));
  const TimelineId id = create.timeline_id;
  {
    const MutexLock lock(mutex_);
    if (members_.contains(id)) return fail(ErrorCode::kExists, "timeline " + to_string(id) + " already exists");
    if (removals_.contains(id) || tombstones_.contains(id)) {
      return fail(ErrorCode::kInvalid, "timeline " + to_string(id) + " was deleted, or its creation failed",
                  "Create the timeline with a new id.");
    }
    if (!being_created_.insert(id).second)
      return fail(ErrorCode::kExists, "timeline " + to_string(id) + " is being created");
  }
  create.store = options_;
  const auto create_locally = [&]() -> Result<std::shared_ptr<TimelineStore>> {
    PartialDir dir(*options_.disk, dir_of(id));
    HELIUM_TRY(dir.clear());
    {
      HELIUM_ASSIGN(const auto store, TimelineStore::create(dir.path(), create));
      if (fill) HELIUM_TRY(fill(*store));
    }
    HELIUM_TRY(dir.publish());
    HELIUM_ASSIGN(auto store,
                  TimelineStore::open(dir_of(id), [&](const TimelineId&) { return create.ancestor; }, options_));
    dir.keep();
    if (options_.remote) {
      const Result<RemoteObjects> copies = base != nullptr ? base->copy_to(*options_.remote, id) : RemoteObjects();
      if (!copies)
        log::info("could not copy the template's layers, uploading them",
                  {{"timeline", id}, {"error", copies.error()}});
      store->remote().begin_uploads(copies.value_or(RemoteObjects()), 0);
    }
    put({id, create.ancestor ? std::optional(create.ancestor->timeline_id()) : std::nullopt, store, "",
         store->index()->version});
    return store;
  };
  Result<std::shared_ptr<TimelineStore>> store = create_locally();
  if (!store) {
    if (create.ancestor) create.ancestor->history().release_branch_point(id);
  } else if (Status stored = retry_while_allowed(should_retry, [&] { return (*store)->remote().upload(); }); !stored) {
    (*store)->stop();
    // The upload failed, but the index may still arrive in the object store, so delete the timeline explicitly. If the
    // deletion fails too, the timeline may continue to exist although the caller got an error.
    (void)mark_deleted(id);
    store = fail(std::move(stored).error());
  }
  const MutexLock lock(mutex_);
  being_created_.erase(id);
  return store;
}

// Ensures that the object store has the ancestors of a new branch. For the ancestor that holds the branch point, this
// process must have uploaded an index itself. Otherwise an upload that an earlier process left in flight could become
// the current index, and it would not retain the branch point. For older ancestors any uploaded index is enough.
Status TenantStore::upload_ancestors(const CreateOptions& create) {
  if (!options_.remote) return {};
  bool may_hold_branch_point = true;
  for (auto ancestor = create.ancestor; ancestor; ancestor = ancestor->ancestor()) {
    const bool is_uploaded =
        (may_hold_branch_point ? ancestor->remote().remote_consistent_lsn() : ancestor->remote().uploaded_lsn())
            .is_valid();
    may_hold_branch_point = may_hold_branch_point && create.ancestor_lsn < ancestor->start_lsn();
    if (is_uploaded) continue;
    if (const uint64_t bytes = ancestor->stats().not_uploaded_bytes; bytes > kAwaitedUploadBytesMax) {
      return fail(ErrorCode::kUnavailable,
                  "timeline " + to_string(ancestor->timeline_id()) + " must first upload " + format_size(bytes) +
                      " to the object store",
                  "Try again later.");
    }
    HELIUM_TRY(ancestor->remote().upload());
  }
  // Contact the object store now, so that an outage fails the creation before it starts. A later failure deletes the
  // new timeline, and the id of a deleted timeline cannot be used again.
  return options_.remote->confirm_ownership();
}

Status TenantStore::remove(const TimelineId& id) {
  HELIUM_TRY(check_attached());
  const std::optional<Member> member = find(id);
  // An unfinished promotion forbids deleting the timelines that it involves. A broken timeline is exempt, because the
  // promotion cannot finish until that timeline is deleted.
  if (member && member->store) HELIUM_TRY(check_no_promotion(id));
  {
    const MutexLock lock(mutex_);
    const bool has_remote_objects =
        tombstones_.contains(id) || (without_index_.contains(id) && !being_created_.contains(id));
    if (has_remote_objects && !member) removals_[id];
    if (!member)
      return removals_.contains(id) ? Status()
                                    : fail(ErrorCode::kNotFound, "timeline " + to_string(id) + " does not exist");
    for (const auto& [other_id, other] : members_) {
      if (other_id == id || (other.ancestor_id != id &&
                             (other.ancestor_id || !other.may_hide_branch_point || member->may_hide_branch_point)))
        continue;
      return fail(ErrorCode::kExists,
                  "timeline " + to_string(other_id) + (other.ancestor_id ? " is" : " is broken and may be") +
                      " a branch of timeline " + to_string(id),
                  "Delete timeline " + to_string(other_id) + " first.");
    }
  }
  if (options_.remote) HELIUM_TRY(options_.remote->confirm_ownership());
  if (member->store) member->store->stop();
  Status marked = mark_deleted(id);
  if (find(id))
    (void)reopen(id, std::nullopt);
  else
    unreadable_.erase(id);
  return marked;
}

Status TenantStore::mark_deleted(const TimelineId& id) {
  Disk& disk = *options_.disk;
  HELIUM_TRY(disk.exists(dir_of(id)) ? disk.rename(dir_of(id), dir_of(id, kDeletedSuffix))
                                     : disk.make_dir(dir_of(id, kDeletedSuffix)));
  {
    const MutexLock lock(mutex_);
    promotions_.erase(id);
    const auto member = members_.extract(id);
    removals_[id] = member ? member.mapped().ancestor_id : std::nullopt;
  }
  return disk.sync_dir(dir_ / "timelines");
}

std::map<TimelineId, std::optional<TimelineId>> TenantStore::pending_removals() const {
  const MutexLock lock(mutex_);
  return removals_;
}

bool TenantStore::is_deleted(const TimelineId& id) const {
  const MutexLock lock(mutex_);
  return tombstones_.contains(id);
}

bool TenantStore::has_removals() const {
  const MutexLock lock(mutex_);
  return !removals_.empty();
}

Status TenantStore::finish_removals(const std::function<Status(const TimelineId&)>& on_removal) {
  HELIUM_TRY(check_attached());
  for (const auto& [id, ancestor_id] : pending_removals()) {
    HELIUM_TRY(options_.disk->sync_dir(dir_ / "timelines"));  // the rename may not have been synced yet
    if (options_.remote) HELIUM_TRY(options_.remote->remove_timeline(id));
    if (on_removal) HELIUM_TRY(on_removal(id));
    HELIUM_TRY(options_.disk->remove_tree(dir_of(id, kDeletedSuffix)));
    if (const auto ancestor = find(ancestor_id.value_or(TimelineId())); ancestor && ancestor->store)
      ancestor->store->history().release_branch_point(id);
    log::info("timeline deleted", {{"timeline", id}});
    const MutexLock lock(mutex_);
    removals_.erase(id);
    tombstones_.insert(id);
  }
  return {};
}

Status TenantStore::check_gc_allowed() const {
  HELIUM_TRY(check_attached());
  HELIUM_TRY(check_no_promotion());
  const MutexLock lock(mutex_);
  if (!removals_.empty())
    return fail(ErrorCode::kUnavailable, "timeline " + to_string(removals_.begin()->first) + " is being deleted",
                "Try again later.");
  for (const auto& [id, member] : members_) {
    if (!member.may_hide_branch_point) continue;
    return fail(
        ErrorCode::kCorrupt,
        "could not delete old history because timeline " + to_string(id) + " is broken: " + member.broken_reason,
        "Repair or delete that timeline.");
  }
  return {};
}

// --- settings ---

Result<Bytes> TenantStore::read_config() const {
  if (options_.remote) {
    HELIUM_ASSIGN(const Bytes stored, options_.remote->get_config());
    if (!stored.empty()) {
      (void)options_.disk->replace_file(dir_ / "config", stored);
      return stored;
    }
  }
  Result<Bytes> config = options_.disk->read_all(dir_ / "config");
  // If the settings exist only on the local disk, upload them. This happens when a tenant first gets an object store.
  if (config && options_.remote) HELIUM_TRY(options_.remote->put_config(*config));
  return !config && config.error().code == ErrorCode::kNotFound ? Bytes() : config;
}

Status TenantStore::write_config(ByteView config) {
  HELIUM_TRY(check_attached());
  if (options_.remote) HELIUM_TRY(options_.remote->put_config(config));
  const Status written = options_.disk->replace_file(dir_ / "config", config);
  return options_.remote ? Status() : written;
}

}  // namespace helium::layer
