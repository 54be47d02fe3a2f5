// Goal: a restore from an outdated upload never loses a commit silently, never lets two clusters write one timeline,
// leaves every branch readable, and purges no branch that a user has recovered.
// Method: a seeded model changes a project, loses some nodes, and restores the last upload. It runs the real
// check_survivors_have_all_commits(), apply_recovery(), check_may_start() and due_expiry_tasks(). Storage is reduced to
// the ends of each timeline's WAL.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <random>
#include <set>
#include <string>
#include <vector>

#include "control/core/branch_rules.h"
#include "control/restore/recovery.h"
#include "control/restore/restored_config.h"

namespace helium::restore {
namespace {

enum class RestoreBug {
  kNone,
  kChoiceNotUploaded,         // A timeline gets WAL before its choice of safekeepers is uploaded.
  kPurgesBeforeConfirmation,  // Expiry runs as soon as the state is restored.
  kContinuesOldTimeline,      // A branch that has lost commits gets new safekeepers for the same timeline.
  kKeepsLostBranchPoint,      // A branch keeps a branch point that is after the end of its parent's remaining WAL.
  kCount
};

class RestoreModel {
  static constexpr uint64_t kNodes = 5;  // Safekeeper N is on node N.
  static constexpr TimelineId kRoot{{1}};

 public:
  RestoreModel(uint64_t seed, RestoreBug bug) : random_(static_cast<uint32_t>(seed * 7919)), bug_(bug) {
    for (uint64_t id = 1; id <= kNodes; ++id) {
      config_.nodes.emplace_back().id = static_cast<state::NodeId>(id);
      config_.safekeepers.emplace_back().id = id;
      config_.safekeepers.back().node = config_.nodes.back().id;
    }
    config_.tenants.emplace_back();
    add_branch(Lsn(8));
  }

  // Returns the first broken invariant, or an empty string.
  std::string run() {
    for (uint64_t steps = below(24); steps > 0; --steps) change();
    for (state::NodeId id = 2; id <= kNodes; ++id) {
      if (below(3) != 0) survivors_.nodes.insert(id);
    }
    restore();
    check();
    return error_;
  }

 private:
  struct Wal {
    Lsn committed, uploaded;
    std::vector<uint64_t> members{};
  };

  uint64_t below(uint64_t limit) { return random_() / 16 % limit; }
  void require(bool holds, const char* broken) {
    if (!holds && error_.empty()) error_ = broken;
  }
  state::TenantConfig& live() { return config_.tenants[0]; }
  state::TenantConfig& restored() { return upload_.tenants[0]; }

  void add_branch(Lsn start) {
    state::TimelineConfig& added = live().timelines.emplace_back();
    added.id = TimelineId{{static_cast<uint8_t>(live().timelines.size())}};
    added.branch.id = added.branch_name = fmt::format("br-{}", live().timelines.size());
    added.start_lsn = start;
    if (added.id != kRoot) added.ancestor_id = kRoot;
    wals_[added.id] = {start, start};
    upload_ = config_;
  }

  void change() {
    state::TimelineConfig& timeline = live().timelines[below(live().timelines.size())];
    Wal& wal = wals_[timeline.id];
    switch (below(8)) {
      case 0: return add_branch(wals_[kRoot].committed);
      case 1: upload_ = config_; return;
      case 2: wal.uploaded = wal.committed; return;
      case 3:  // A user deletes the branch, or recovers it. That takes effect before it is uploaded.
        if (timeline.id != kRoot)
          timeline.branch.deleted = timeline.branch.deleted ? state::Instant() : state::Instant{1, 1};
        return;
      default:
        if (timeline.branch.deleted) return;
        for (uint64_t id = below(kNodes); wal.members.size() < 3; ++id) wal.members.push_back(id % kNodes + 1);
        if (timeline.members.empty()) {
          timeline.members = timeline.confirmed_by = wal.members;
          if (bug_ != RestoreBug::kChoiceNotUploaded) upload_ = config_;
        }
        wal.committed = wal.committed + 8;
    }
  }

  bool has_majority(const Wal& wal) const {
    const auto has_survived = [&](uint64_t id) { return survivors_.nodes.contains(static_cast<state::NodeId>(id)); };
    return std::ranges::count_if(wal.members, has_survived) >= 2;
  }
  Lsn remaining_end(const TimelineId& id) const {
    const Wal& wal = wals_.at(id);
    return has_majority(wal) ? wal.committed : wal.uploaded;
  }

  // This is the decision of recover_tenant().
  Recovery decide(const state::TimelineConfig& timeline) const {
    using enum Recovery::Kind;
    const Wal& wal = wals_.at(timeline.id);
    Recovery recovery{.timeline = timeline.id, .end_timeline = timeline.id, .end_lsn = remaining_end(timeline.id)};
    if (timeline.start_lsn > remaining_end(kRoot) && bug_ != RestoreBug::kKeepsLostBranchPoint)
      return {.kind = kMovedBack, .timeline = timeline.id, .end_timeline = kRoot, .end_lsn = remaining_end(kRoot)};
    if (has_majority(wal))
      recovery.members = wal.members;
    else
      recovery.kind = recovery.end_lsn > timeline.start_lsn ? kContinued : kUnwritten;
    if (recovery.kind == kContinued && bug_ == RestoreBug::kContinuesOldTimeline) recovery.kind = kUnwritten;
    return recovery;
  }

  void restore() {
    accepts_loss_ = !check_survivors_have_all_commits(upload_, survivors_);
    for (const state::TimelineConfig& each : state::SharedList(restored().timelines)) {
      const Recovery recovery = decide(each);
      const TimelineId id = apply_recovery(restored(), recovery).id;
      if (id != each.id) wals_[id] = {recovery.end_lsn, recovery.end_lsn};
    }
    // The operator recovers the branches again that the restored state lists as deleted, and then confirms the restore.
    if (bug_ == RestoreBug::kPurgesBeforeConfirmation) purge();
    for (const state::TimelineConfig& each : live().timelines) {
      for (state::TimelineConfig& other : restored().timelines.change_all()) {
        if (other.branch.id == each.branch.id && !each.branch.deleted) other.branch.deleted = {};
      }
    }
    purge();
  }

  void purge() {
    for (const control::ExpiryTask& task : control::due_expiry_tasks(restored(), {1000, 1000}, 1))
      restored().timelines.erase_if([&](const state::TimelineConfig& each) { return each.id == task.timeline; });
  }

  void check() {
    for (const state::TimelineConfig& before : live().timelines) {
      if (before.branch.deleted) continue;
      const state::TimelineConfig* after = restored().find_branch(before.branch_name);
      require(after != nullptr && after->branch.id == before.branch.id, "a branch is gone");
      if (!error_.empty()) return;
      require(accepts_loss_ || (after->id == before.id && remaining_end(after->id) == wals_[before.id].committed),
              "a commit is lost without --accept-loss");
      if (after->ancestor_id) {
        require(restored().find_timeline(*after->ancestor_id) != nullptr &&
                    after->start_lsn <= remaining_end(*after->ancestor_id),
                "a branch begins after the end of its ancestor");
      }
    }
    // The lost nodes may only be cut off. The old cluster then goes on writing to the timelines whose majority it has.
    for (const state::TimelineConfig& each : restored().timelines) {
      const Wal& wal = wals_[each.id];
      require(wal.uploaded == each.start_lsn || has_majority(wal) || !control::check_may_start(restored(), each),
              "two clusters can continue the uploaded WAL of one timeline");
    }
  }

  std::minstd_rand random_;
  const RestoreBug bug_;
  state::ClusterConfig config_, upload_;
  std::map<TimelineId, Wal> wals_;
  Survivors survivors_;
  bool accepts_loss_ = false;
  std::string error_;
};

constexpr uint64_t kRestoreSchedules = 10'000;

TEST(RestoreModel, LosesNothingSilentlyAndKeepsOneHistoryForEachTimeline) {
  for (uint64_t seed = 1; seed <= kRestoreSchedules; ++seed)
    ASSERT_EQ(RestoreModel(seed, RestoreBug::kNone).run(), "") << "seed " << seed;
}

TEST(RestoreModel, FindsEachPlantedBug) {
  for (int bug = 1; bug < static_cast<int>(RestoreBug::kCount); ++bug) {
    std::string error;
    uint64_t seed = 0;
    while (error.empty() && seed < kRestoreSchedules) error = RestoreModel(++seed, static_cast<RestoreBug>(bug)).run();
    EXPECT_NE(error, "") << "planted bug " << bug << " was not found";
    fmt::print("planted bug {}, seed {}: {}\n", bug, seed, error);
  }
}

}  // namespace
}  // namespace helium::restore
