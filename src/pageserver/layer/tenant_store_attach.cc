// TenantStore::attach() claims the tenant, lists its objects, downloads the indexes that are newer than the local ones,
// and enables uploads.

#include <algorithm>
#include <cstdlib>

#include "common/base/log.h"
#include "common/base/quantity.h"
#include "common/base/threads/mutex.h"
#include "pageserver/layer/tenant_store.h"
#include "pageserver/layer/partial_dir.h"

namespace helium::layer {
namespace {

// After an interrupted upload, a directory-backed object store may list a name that is not durable. Requesting the size
// of one object makes all names in that directory durable. A listed layer may be missing, because a timeline that was
// not reopened may have removed it since the listing.
Status make_names_durable(RemoteTenant& remote, const TimelineId& id, const RemoteObjects& remote_objects) {
  for (const auto& [name, size] : remote_objects.layers) {
    const Result<uint64_t> object_size = remote.store()->size(remote.layer_prefix(id) + name);
    if (object_size) break;
    if (object_size.error().code != ErrorCode::kNotFound) return fail(object_size.error());
  }
  return {};
}

}  // namespace

Status TenantStore::check_attached() const {
  if (!options_.remote) return {};
  if (options_.remote->is_lost()) return fail(options_.remote->mark_lost());
  if (is_attached_) return {};
  return fail(ErrorCode::kUnavailable,
              "the tenant is waiting for the object store " + options_.remote->store()->describe(), "Try again later.");
}

Status TenantStore::attach(AttachMode mode, std::optional<uint64_t> assignment) {
  if (!options_.remote || is_attached_ || options_.remote->is_lost()) return check_attached();
  RemoteTenant& remote = *options_.remote;
  if (remote.generation() == 0) HELIUM_TRY(claim(mode, assignment));
  HELIUM_ASSIGN(Listing listing, remote.list());
  HELIUM_TRY(remote.confirm_ownership());  // ensures that the listing has no objects of a later owner
  HELIUM_TRY(download_newer_indexes(listing));
  for (const Member& member : members()) {
    if (!member.store) continue;
    const RemoteObjects& remote_objects = listing[member.id];
    if (remote_objects.newest() != member.loaded_version)
      HELIUM_TRY(make_names_durable(remote, member.id, remote_objects));
    member.store->remote().begin_uploads(remote_objects, remove_not_before_);
    // After a takeover, upload an index before the timeline is used. The previous owner may still have a deletion
    // marker (tombstone) for this timeline in flight, and our index supersedes it because it has a higher generation.
    const Status uploaded =
        remove_not_before_ != 0 && !remote_objects.indexes.empty() ? member.store->remote().upload() : Status();
    if (!uploaded && uploaded.error().code != ErrorCode::kCorrupt) return uploaded;
  }
  is_attached_ = true;
  options_.disk_budget->enforce();
  return {};
}

// Records on disk until when an earlier owner may still read, because that period can outlast this process.
Status TenantStore::record_handover_period(bool with_earlier_owner) {
  const std::filesystem::path path = dir_ / "shared_until";
  const UnixSeconds now = options_.clock();
  if (with_earlier_owner)
    HELIUM_TRY(options_.disk->replace_file(path, as_bytes(std::to_string(now + kHandoverPeriod))));
  const UnixSeconds until = std::atoll(std::string(as_text(options_.disk->read_all(path).value_or(Bytes()))).c_str());
  if (with_earlier_owner || until > now) remove_not_before_ = now + kHandoverPeriod;
  return {};
}

Status TenantStore::claim(AttachMode mode, std::optional<uint64_t> assignment) {
  RemoteTenant& remote = *options_.remote;
  HELIUM_ASSIGN(const Claim newest, remote.newest_claim());
  was_deleted_ = newest.owner == Claim::kDeleted;
  if (was_deleted_) return fail(ErrorCode::kNotFound, "the tenant was deleted");
  const bool has_other_owner = newest.generation > 0 && newest.owner != owner_;
  if (has_other_owner && mode == AttachMode::kOnlyIfOwner) return fail(remote.mark_lost());
  if (assignment && !newest.yields_to(owner_, *assignment)) return fail(remote.mark_lost());
  HELIUM_TRY(record_handover_period(has_other_owner && newest.owner != Claim::kNobody));
  if (has_other_owner) {
    // Abandon the deletions that we did not finish while we owned the tenant. Other owners may have kept using those
    // timelines.
    for (const auto& [id, ancestor_id] : pending_removals())
      HELIUM_TRY(options_.disk->remove_tree(dir_of(id, kDeletedSuffix)));
    HELIUM_TRY(options_.disk->sync_dir(dir_ / "timelines"));
    const MutexLock lock(mutex_);
    removals_.clear();
  }
  uint32_t generation = newest.generation;
  uint64_t remote_only_bytes = 0;  // bytes of layers that are not on the local disk
  for (const Member& member : members()) {
    if (!member.store) continue;
    generation = std::max(generation, member.loaded_version.generation);
    const StoreStats stats = member.store->stats();
    remote_only_bytes += stats.layer_file_bytes - stats.resident_bytes;
  }
  if (newest.generation == 0 && generation > 0 && remote_only_bytes > 0) {
    return fail(ErrorCode::kUnavailable,
                "the tenant is not in object store " + remote.store()->describe() + ", and " +
                    format_size(remote_only_bytes) + " of its layers exist only in the previous object store",
                "Configure the previous object store again, or copy its contents to the new one.");
  }
  if (generation > newest.generation && mode == AttachMode::kOnlyIfOwner) {
    return fail(ErrorCode::kUnavailable,
                "object store " + remote.store()->describe() + " does not have the tenant's latest ownership claim",
                "Check that the object store is mounted and is the right one. If it is meant to be new, run "
                "'helium tenant attach' to upload the data on the pageserver's disk.");
  }
  return remote.claim({generation + 1, owner_, assignment.value_or(newest.assignment)});
}

// Replaces each local index for which the object store has a newer one. The comparison uses the version that the local
// index had when it was loaded, because anything flushed on top of a stale index is stale too.
Status TenantStore::download_newer_indexes(const Listing& listing) {
  std::vector<TimelineIndex> newer_indexes;
  std::vector<TimelineId> deleted;
  const auto removals = pending_removals();
  bool must_load = std::exchange(was_interrupted_, true);
  for (const auto& [id, remote_objects] : listing) {
    const std::optional<Member> local = find(id);
    const bool has_own_generation =
        local && local->store && remote_objects.newest().generation == options_.remote->generation();
    if (removals.contains(id) || unreadable_.contains(id) || has_own_generation ||
        (local && remote_objects.newest() <= local->loaded_version))
      continue;
    // The object store has layers of this timeline but no index. Either its creation did not finish, or its first
    // upload from another disk was interrupted. That upload may still resume, so the layers are kept.
    if (remote_objects.indexes.empty()) {
      const MutexLock lock(mutex_);
      without_index_.insert(id);
      continue;
    }
    if (remote_objects.is_deleted()) {
      if (local || remote_objects.indexes.size() > 1 || !remote_objects.layers.empty()) deleted.push_back(id);
      must_load |= local.has_value();
      const MutexLock lock(mutex_);
      tombstones_.insert(id);
      continue;
    }
    Result<TimelineIndex> index = options_.remote->get_index(id, remote_objects.newest());
    const ErrorCode code = index ? ErrorCode() : index.error().code;
    if (index)
      newer_indexes.push_back(std::move(*index));
    else if (code == ErrorCode::kCorrupt || code == ErrorCode::kTruncated || code == ErrorCode::kTooNew)
      unreadable_.emplace(id, index.error());
    else
      return fail(std::move(index).error());
    must_load = true;
  }
  if (must_load) stop();
  Status status;
  for (size_t i = 0; i < newer_indexes.size() && status; ++i) status = put_local_index(newer_indexes[i]);
  for (size_t i = 0; i < deleted.size() && status; ++i) status = mark_deleted(deleted[i]);
  if (!newer_indexes.empty())
    log::info("downloaded timeline indexes from the object store",
              {{"path", dir_.string()}, {"timelines", newer_indexes.size()}});
  if (must_load) HELIUM_TRY(load());
  was_interrupted_ = false;
  return status;
}

Status TenantStore::put_local_index(const TimelineIndex& index) {
  HELIUM_TRY(options_.disk->make_dirs(dir_of(index.timeline_id) / "layers"));
  return options_.disk->replace_file(dir_of(index.timeline_id) / "index", encode_timeline_index(index));
}

}  // namespace helium::layer
