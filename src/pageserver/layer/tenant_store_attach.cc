// TenantStore::attach() claims the tenant, lists its objects, downloads the indexes that are newer than the local ones,
// and enables uploads.

#include <algorithm>
#include <cstdlib>

#include "common/base/log.h"
#include "common/base/quantity.h"
#include "common/base/threads/mutex.h"
#include "pageserver/layer/tenant_store.h"
#include "pageserver/layer/unfinished_folder.h"

namespace helium::layer {
namespace {

// After an interrupted upload, a directory-backed object store may list a name that is not durable. Requesting the size
// of one object makes all names in that directory durable. A listed layer may be missing, because a timeline that was
// not reopened may have removed it since the listing.
Status make_names_durable(RemoteTenant& remote, const TimelineId& id, const RemoteObjects& there) {
  for (const auto& [name, size] : there.layers) {
    const Result<uint64_t> asked = remote.store()->size(remote.layer_prefix(id) + name);
    if (asked) break;
    if (asked.error().code != ErrorCode::kNotFound) return fail(asked.error());
  }
  return {};
}

}  // namespace

Status TenantStore::check_attached() const {
  if (!options_.remote) return {};
  if (options_.remote->is_lost()) return fail(options_.remote->lose());
  if (is_attached_) return {};
  return fail(ErrorCode::kUnavailable,
              "the tenant is waiting for the object store " + options_.remote->store()->describe(), "Try again later.");
}

Status TenantStore::attach(Take take) {
  if (!options_.remote || is_attached_ || options_.remote->is_lost()) return check_attached();
  RemoteTenant& remote = *options_.remote;
  if (remote.generation() == 0) HELIUM_TRY(claim(take));
  HELIUM_ASSIGN(Listing listing, remote.list());
  HELIUM_TRY(remote.confirm());  // ensures that the listing has no objects of a later owner
  HELIUM_TRY(catch_up(listing));
  for (const Member& member : members()) {
    if (!member.store) continue;
    const RemoteObjects& there = listing[member.id];
    if (there.newest() != member.loaded) HELIUM_TRY(make_names_durable(remote, member.id, there));
    member.store->remote().begin_uploads(there, remove_from_);
    // Upload an index before the timeline is used, because a tombstone from the earlier owner may still be in flight.
    const Status owned = remove_from_ != 0 && !there.indexes.empty() ? member.store->remote().upload() : Status();
    if (!owned && owned.error().code != ErrorCode::kCorrupt) return owned;
  }
  is_attached_ = true;
  options_.budget->enforce();
  return {};
}

// Records on disk until when an earlier owner may still read, because that period can outlast this process.
Status TenantStore::begin_sharing(bool with_earlier_owner) {
  const std::filesystem::path path = dir_ / "shared_until";
  const UnixSeconds now = options_.clock();
  if (with_earlier_owner) HELIUM_TRY(options_.disk->replace_file(path, as_bytes(std::to_string(now + kLeasePeriod))));
  const UnixSeconds until = std::atoll(std::string(as_text(options_.disk->read_all(path).value_or(Bytes()))).c_str());
  if (with_earlier_owner || until > now) remove_from_ = now + kLeasePeriod;
  return {};
}

Status TenantStore::claim(Take take) {
  RemoteTenant& remote = *options_.remote;
  HELIUM_ASSIGN(const Claim newest, remote.newest_claim());
  was_deleted_ = newest.owner == Claim::kDeleted;
  if (was_deleted_) return fail(ErrorCode::kNotFound, "the tenant was deleted");
  const bool is_foreign = newest.generation > 0 && newest.owner != owner_;
  if (is_foreign && take == Take::kIfOurs) return fail(remote.lose());
  HELIUM_TRY(begin_sharing(is_foreign && newest.owner != Claim::kNobody));
  if (is_foreign) {
    // Abandon the deletions that we did not finish while we owned the tenant. Other owners may have kept using those
    // timelines.
    for (const auto& [id, ancestor_id] : pending_removals()) HELIUM_TRY(options_.disk->remove_tree(folder_of(id, kDeletedSuffix)));
    HELIUM_TRY(options_.disk->sync_folder(dir_ / "timelines"));
    const MutexLock lock(mutex_);
    removals_.clear();
  }
  uint32_t generation = newest.generation;
  uint64_t elsewhere = 0;  // bytes of layers that are not on the local disk
  for (const Member& member : members()) {
    if (!member.store) continue;
    generation = std::max(generation, member.loaded.generation);
    const StoreStats stats = member.store->stats();
    elsewhere += stats.layer_file_bytes - stats.resident_bytes;
  }
  if (newest.generation == 0 && generation > 0 && elsewhere > 0) {
    return fail(ErrorCode::kUnavailable,
                "the tenant is not in object store " + remote.store()->describe() + ", and " + format_size(elsewhere) +
                    " of its layers exist only in the previous object store",
                "Configure the previous object store again, or copy its contents to the new one.");
  }
  if (generation > newest.generation && take == Take::kIfOurs) {
    return fail(ErrorCode::kUnavailable,
                "object store " + remote.store()->describe() + " does not have the tenant's latest ownership claim",
                "Check that the object store is mounted and is the right one. If it is meant to be new, run "
                "'helium tenant attach' to upload the data on the pageserver's disk.");
  }
  return remote.claim({generation + 1, owner_});
}

// Compares each remote index with the local index as it was loaded, because anything flushed on top of a stale index is
// stale too.
Status TenantStore::catch_up(const Listing& listing) {
  std::vector<TimelineIndex> later;
  std::vector<TimelineId> deleted;
  const auto removals = pending_removals();
  bool must_load = std::exchange(was_interrupted_, true);
  for (const auto& [id, there] : listing) {
    const std::optional<Member> here = find(id);
    const bool is_ours = here && here->store && there.newest().generation == options_.remote->generation();
    if (removals.contains(id) || unreadable_.contains(id) || is_ours || (here && there.newest() <= here->loaded)) continue;
    // This is an unfinished creation, or the interrupted first upload from another disk, which may come back.
    if (there.indexes.empty()) {
      const MutexLock lock(mutex_);
      without_index_.insert(id);
      continue;
    }
    if (there.is_deleted()) {
      if (here || there.indexes.size() > 1 || !there.layers.empty()) deleted.push_back(id);
      must_load |= here.has_value();
      const MutexLock lock(mutex_);
      tombstones_.insert(id);
      continue;
    }
    Result<TimelineIndex> index = options_.remote->get_index(id, there.newest());
    const ErrorCode code = index ? ErrorCode() : index.error().code;
    if (index) later.push_back(std::move(*index));
    else if (code == ErrorCode::kCorrupt || code == ErrorCode::kTruncated || code == ErrorCode::kTooNew)
      unreadable_.emplace(id, index.error());
    else return fail(std::move(index).error());
    must_load = true;
  }
  if (must_load) stop();
  Status done;
  for (size_t i = 0; i < later.size() && done; ++i) done = put_local_index(later[i]);
  for (size_t i = 0; i < deleted.size() && done; ++i) done = mark_deleted(deleted[i]);
  if (!later.empty()) log::info("downloaded timeline indexes from the object store", {{"path", dir_.string()}, {"timelines", later.size()}});
  if (must_load) HELIUM_TRY(load());
  was_interrupted_ = false;
  return done;
}

Status TenantStore::put_local_index(const TimelineIndex& index) {
  HELIUM_TRY(options_.disk->make_folders(folder_of(index.timeline_id) / "layers"));
  return options_.disk->replace_file(folder_of(index.timeline_id) / "index", encode_timeline_index(index));
}

}  // namespace helium::layer
