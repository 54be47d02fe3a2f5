// TenantStore::promote: a branch becomes a root, and its older siblings its branches.
//
//   1. The branch's index names all that it reads, and its `former_ancestor`.
//   2. That index counts in the object store.
//   3. Each sibling's index names the branch, and counts there.
//   4. `former_ancestor` goes.
//
// From 1 to 4 the object store may have the old tree or the new, whatever the disk has. So meanwhile nothing is forgotten,
// made or deleted, and each life that finds a `former_ancestor` goes on at 2, with indexes that outrank those on their way.

#include "base/log.h"
#include "layer/tenant_store.h"

namespace helium::layer {
namespace {

using Member = TenantStore::Member;

Status check_none_is_broken(const std::vector<Member>& members) {
  for (const Member& member : members) {
    if (member.store) continue;
    return fail(ErrorCode::kCorrupt,
                "no branch is promoted until timeline " + to_string(member.id) + " is mended or deleted: " + member.broken);
  }
  return {};
}

// Those that left the former ancestor no later than `root` did, if it retains what they and their branches read there.
std::set<TimelineId> followers_of(const TimelineIndex& root, const std::vector<Member>& members) {
  std::set<TimelineId> followers;
  std::map<TimelineId, std::pair<TimelineId, Lsn>> reads;  // through which of them, at which LSN
  for (const Member& member : members) {
    if (!member.ancestor_id) continue;
    const Lsn start_lsn = member.store->start_lsn();
    if (const auto above = reads.find(*member.ancestor_id); above != reads.end()) {
      reads[member.id] = {above->second.first, std::min(above->second.second, start_lsn)};
    } else if (start_lsn <= root.start_lsn &&
               (member.ancestor_id == root.former_ancestor || member.ancestor_id == root.timeline_id)) {
      reads[member.id] = {member.id, start_lsn};
      followers.insert(member.id);
    }
  }
  for (const auto& [id, read] : reads) {
    if (!root.retention.retains(KeyRange::all(), read.second)) followers.erase(read.first);
  }
  return followers;
}

// With all that hang on them, ancestors first.
std::vector<TimelineId> trees_of(std::set<TimelineId> tops, const std::vector<Member>& members) {
  std::vector<TimelineId> all;
  for (const Member& member : members) {
    if (member.ancestor_id && tops.contains(*member.ancestor_id)) tops.insert(member.id);
    if (tops.contains(member.id)) all.push_back(member.id);
  }
  return all;
}

}  // namespace

Status TenantStore::promote(const TimelineId& id) {
  HELIUM_TRY(finish_promotions());
  const std::optional<Member> member = find(id);
  if (!member) return fail(ErrorCode::kNotFound, "there is no timeline " + to_string(id));
  HELIUM_TRY(check_none_is_broken(members()));
  if (!member->ancestor_id) return {};
  HELIUM_TRY(check_may_forget());
  HELIUM_TRY(member->store->upload());  // its version is of this life from here on

  const Result<TimelineIndex> root = member->store->stop_as_root();
  const Status written = root ? put_local_index(*root) : fail(root.error());
  // Also after an error: the new store finds the second names that were given in vain.
  for (const TimelineId& each : trees_of({id}, members())) (void)reopen(each, std::nullopt);
  HELIUM_TRY(attach(Take::kIfOurs));
  return written ? finish_promotions() : written;
}

Status TenantStore::check_no_promotion() const {
  const std::lock_guard lock(mutex_);
  if (promotions_.empty()) return {};
  return fail(ErrorCode::kUnavailable, "timeline " + to_string(*promotions_.begin()) + " is being promoted: try again");
}

Status TenantStore::finish_promotions() {
  HELIUM_TRY(check_attached());
  while (!promotions_.empty()) {
    HELIUM_TRY(check_none_is_broken(members()));
    HELIUM_TRY(finish_promotion(*find(*promotions_.begin())));
  }
  return {};
}

Status TenantStore::finish_promotion(Member root) {
  HELIUM_TRY(options_.disk->sync_folder(folder_of(root.id)));  // who wrote its index may not have come so far
  HELIUM_TRY(root.store->upload());
  std::set<TimelineId> moved;
  for (const TimelineId& id : followers_of(*root.store->index(), members())) {
    const Member follower = *find(id);
    HELIUM_TRY(follower.store->amend([&](TimelineIndex& index) { index.ancestor->id = root.id; }));
    HELIUM_TRY(follower.store->upload());
    if (follower.ancestor_id != root.id) moved.insert(id);
  }
  const std::optional<Member> former = find(root.store->index()->former_ancestor);
  HELIUM_TRY(root.store->amend([](TimelineIndex& index) { index.former_ancestor = {}; }));

  for (const TimelineId& id : trees_of(moved, members())) (void)reopen(id, std::nullopt);
  for (const TimelineId& id : trees_of({root.id}, members())) {
    if (former) former->store->release(id);
  }
  log::info("timeline promoted", {{"timeline", root.id}, {"siblings", moved.size()}});
  root.is_being_promoted = false;
  put(std::move(root));
  return attach(Take::kIfOurs);
}

}  // namespace helium::layer
