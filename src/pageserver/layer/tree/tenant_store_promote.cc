// TenantStore::promote() turns a branch into a root timeline, and its older siblings into its branches. The steps are:
//
//   1. The branch gets a local index that lists all layers that it reads, and its `former_ancestor`.
//   2. That index is uploaded.
//   3. Each sibling's index is changed to name the branch as its ancestor, and is uploaded.
//   4. `former_ancestor` is cleared.
//
// Between steps 1 and 4, the object store may have the old tree or the new one, regardless of the local disk. During
// that time no cutoff advances, no timeline is created, and neither the branch nor its former ancestor can be deleted.
// A run that finds a `former_ancestor` resumes at step 2, with index versions higher than those of any upload still in
// flight.

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "pageserver/layer/tree/tenant_store.h"

namespace helium::layer {
namespace {

using Member = TenantStore::Member;

Status check_no_broken_timeline(const std::vector<Member>& members) {
  for (const Member& member : members) {
    if (member.store) continue;
    return fail(
        ErrorCode::kCorrupt,
        "could not promote a branch because timeline " + to_string(member.id) + " is broken: " + member.broken_reason,
        "Repair or delete that timeline.");
  }
  return {};
}

// Returns the timelines that become branches of `root`. They branched off the former ancestor no later than `root` did,
// and `root` retains every LSN that they and their own branches read there.
std::set<TimelineId> siblings_to_reparent(const TimelineIndex& root, const TimelineId& former,
                                          const std::vector<Member>& members) {
  std::set<TimelineId> siblings;
  // For each timeline: the sibling that it is or descends from, and the LSN at which it reads the former ancestor.
  std::map<TimelineId, std::pair<TimelineId, Lsn>> reads;
  for (const Member& member : members) {
    if (!member.ancestor_id) continue;
    const Lsn start_lsn = member.store->start_lsn();
    if (const auto ancestor = reads.find(*member.ancestor_id); ancestor != reads.end()) {
      reads[member.id] = {ancestor->second.first, std::min(ancestor->second.second, start_lsn)};
    } else if (start_lsn <= root.start_lsn &&
               (member.ancestor_id == former || member.ancestor_id == root.timeline_id)) {
      reads[member.id] = {member.id, start_lsn};
      siblings.insert(member.id);
    }
  }
  for (const auto& [id, read] : reads) {
    if (!root.retention.retains(KeyRange::all(), read.second)) siblings.erase(read.first);
  }
  return siblings;
}

// Returns `roots` and all their descendants, ancestors first.
std::vector<TimelineId> subtrees_of(std::set<TimelineId> roots, const std::vector<Member>& members) {
  std::vector<TimelineId> all;
  for (const Member& member : members) {
    if (member.ancestor_id && roots.contains(*member.ancestor_id)) roots.insert(member.id);
    if (roots.contains(member.id)) all.push_back(member.id);
  }
  return all;
}

}  // namespace

Status TenantStore::promote(const TimelineId& id, const OnReplaced& on_replaced, const Choices& choices) {
  HELIUM_TRY(finish_promotions(on_replaced, choices));
  const std::optional<Member> member = find(id);
  if (!member) return fail(ErrorCode::kNotFound, "timeline " + to_string(id) + " does not exist");
  HELIUM_TRY(check_no_broken_timeline(members()));
  if (!member->ancestor_id) return {};
  HELIUM_TRY(check_gc_allowed());
  HELIUM_TRY(upload_affected_timelines(*member));

  const Result<TimelineIndex> root =
      member->store->stop_and_build_root_index(choices.value_or(PromotionChoices()).retained_lsns);
  const Status written = root ? put_local_index(*root) : fail(root.error());
  // Reopen the stopped branch and its descendants even after an error. The reopened store then removes the files that
  // were linked from the ancestors and that its index does not list.
  HELIUM_TRY(reopen_subtrees({id}, on_replaced));
  return written ? finish_promotions(on_replaced, choices) : written;
}

// Uploads all timelines that the promotion affects. The branch's index in the object store then comes from this
// process, and a timeline that cannot be uploaded fails the promotion before anything has changed.
Status TenantStore::upload_affected_timelines(const Member& branch) {
  for (auto ancestor = branch.store->ancestor(); ancestor; ancestor = ancestor->ancestor())
    HELIUM_TRY(ancestor->remote().upload());
  for (const Member& member : members()) {
    if (member.ancestor_id == branch.ancestor_id && member.store->start_lsn() <= branch.store->start_lsn())
      HELIUM_TRY(member.store->remote().upload());
  }
  return {};
}

Status TenantStore::reopen_subtrees(std::set<TimelineId> roots, const OnReplaced& on_replaced) {
  for (const TimelineId& id : subtrees_of(std::move(roots), members())) (void)reopen(id, std::nullopt);
  on_replaced();
  const Status attached = attach(AttachMode::kOnlyIfOwner);
  // attach() may have replaced the timeline stores again. Notify the caller, because the old stores no longer flush.
  on_replaced();
  return attached;
}

Status TenantStore::check_no_promotion(std::optional<TimelineId> timeline_id) const {
  const MutexLock lock(mutex_);
  for (const TimelineId& id : promotions_) {
    if (timeline_id && timeline_id != id && timeline_id != members_.at(id).former_ancestor) continue;
    return fail(ErrorCode::kUnavailable, "timeline " + to_string(id) + " is being promoted",
                "Try again later. To see what the promotion is waiting for, run it again.");
  }
  return {};
}

std::optional<TimelineId> TenantStore::first_unfinished_promotion() const {
  const MutexLock lock(mutex_);
  return promotions_.empty() ? std::nullopt : std::optional(*promotions_.begin());
}

Status TenantStore::finish_promotions(const OnReplaced& on_replaced, const Choices& choices) {
  HELIUM_TRY(check_attached());
  while (const std::optional<TimelineId> id = first_unfinished_promotion()) {
    HELIUM_TRY(check_no_broken_timeline(members()));
    HELIUM_TRY(finish_promotion(*find(*id), on_replaced, choices));
  }
  return {};
}

Status TenantStore::finish_promotion(Member root, const OnReplaced& on_replaced, const Choices& choices) {
  const TimelineId former_id = std::exchange(root.former_ancestor, {});
  HELIUM_TRY(options_.disk->sync_dir(dir_of(root.id)));  // its index may not have been synced yet
  HELIUM_TRY(root.store->remote().upload());
  std::set<TimelineId> moved;
  for (const TimelineId& id : siblings_to_reparent(*root.store->index(), former_id, members())) {
    if (choices && !choices->siblings.contains(id)) continue;
    const Member sibling = *find(id);
    HELIUM_TRY(sibling.store->update_index([&](TimelineIndex& index) { index.ancestor->id = root.id; }));
    HELIUM_TRY(sibling.store->remote().upload());
    if (sibling.ancestor_id != root.id) moved.insert(id);
  }
  HELIUM_TRY(root.store->update_index([](TimelineIndex& index) { index.former_ancestor = {}; }));
  HELIUM_TRY(root.store->remote().upload());
  put(root);
  log::info("timeline promoted", {{"timeline", root.id}, {"siblings", moved.size()}});

  const std::optional<Member> former = find(former_id);
  const Status reopened = reopen_subtrees(std::move(moved), on_replaced);
  for (const TimelineId& id : subtrees_of({root.id}, members())) {
    if (former) former->store->history().release_branch_point(id);
  }
  return reopened;
}

}  // namespace helium::layer
