// Goal: for any requests and any crash of the daemon, no timeline is lost or leaked, no compute writes to a timeline
// that its branch has left, and nothing is purged early.
// Method: run the real rules and conclude_step() against a small model, in seeded schedules of requests, effects,
// commits, lost responses, crashes, starts and clock jumps. Planted bugs show that the checks detect errors.
#include <gtest/gtest.h>

#include <random>

#include "common/base/testing/sanitized.h"
#include "control/core/branch_rules.h"

namespace helium::control {
namespace {

enum class Mistake {
  kNone,
  kEffectBeforeOrderIsStored,
  kStepStoredBeforeEffect,
  kStepStoredApartFromState,
  kNoResume,
  kConflictsPass,
  kStartsWhileClosed,
  kSwapWithoutStop,
  kWallClockAlone,
  kRefusedIsForgotten,
  kRecoversWhilePurging,
  kCount,
};

class ControlModel {
 public:
  ControlModel(uint32_t seed, Mistake mistake) : random_(seed), mistake_(mistake) {
    config_.tenants = {{.timelines = {{.id = new_id(), .branch_name = "main", .branch = {.id = "br-0"}}}}};
    storage_[tenant().timelines[0].id] = {};
  }

  // Returns the violated invariant, or an empty string.
  std::string run() {
    for (int turn = 0; turn < 80 && goes_on(); ++turn) {
      const size_t event = below(20);
      if (event < 5) order();
      else if (event < 14) advance(true);
      else if (event < 17) start_compute();
      else if (event < 19) pass_time();
      else crash();
    }
    for (int turn = 0; turn < 1000 && goes_on() && !open_.empty(); ++turn) advance(false);
    if (!goes_on()) return wrong_;
    demand(open_.empty(), "an operation does not end");
    for (const TimelineConfig& each : tenant().timelines) {
      demand(each.branch.deleted || (!each.creation && !each.branch.is_closed), "a branch stays unfinished");
      demand(!(each.branch.deleted || tenant().project.deleted) || !computes_.contains(each.branch.id),
             "a deleted branch has a compute");
    }
    return wrong_;
  }

 private:
  static constexpr int64_t kRecoveryMs = 10;

  TenantConfig& tenant() { return config_.tenants[0]; }
  size_t below(size_t bound) { return random_() % bound; }
  TimelineId new_id() { return {{++last_id_}}; }
  TimelineConfig& any_of(TenantConfig& in) { return in.timelines[below(in.timelines.size())]; }
  Instant now() const { return {time_ + jump_, mistake_ == Mistake::kWallClockAlone ? time_ + jump_ : time_}; }
  void demand(bool holds, const char* otherwise) {
    if (!holds && wrong_.empty()) wrong_ = otherwise;
  }

  bool goes_on() {
    for (const auto& [id, ancestor] : storage_) {
      demand(config_.find_timeline({{}, id}), "storage has a timeline that nobody knows");
      demand(!ancestor || storage_.contains(*ancestor), "an ancestor was purged");
    }
    if (config_.tenants.empty()) return false;
    for (const TimelineConfig& each : tenant().timelines) {
      demand(each.creation || each.branch.is_purging || tenant().project.is_purging || storage_.contains(each.id),
             "a timeline is lost");
      demand(tenant().find_branch(each.branch_name) == &each, "two branches have one name");
      demand(!each.branch.is_protected || !each.branch.deleted, "a protected branch is deleted");
      if (!each.branch.deleted && !tenant().project.deleted && !each.creation) last_alive_[each.id] = time_;
    }
    for (const auto& [branch, timeline] : computes_) {
      const TimelineConfig* now = timeline_of(tenant(), branch);
      demand(now != nullptr && now->id == timeline, "a compute writes to a timeline that its branch has left");
    }
    demand(default_branch(tenant()).branch.is_listed(), "the default branch is deleted");
    return wrong_.empty();
  }

  // Models Engine::submit().
  void submit(const std::function<Status(TenantConfig&, Operation&)>& fill) {
    TenantConfig changed = tenant();
    Operation operation{.id = std::to_string(++last_operation_)};
    if (!fill(changed, operation) || (mistake_ != Mistake::kConflictsPass && !check_no_conflict(operation, open_))) return;
    if (mistake_ == Mistake::kEffectBeforeOrderIsStored && operation.is_open() && below(8) == 0) {
      if (changed.timelines.back().creation) storage_[changed.timelines.back().id] = {};
      return crash();
    }
    tenant() = std::move(changed);
    if (operation.is_open()) open_.push_back(std::move(operation));
  }

  void order() {
    submit([&](TenantConfig& in, Operation& operation) -> Status {
      TimelineConfig &one = any_of(in), &other = any_of(in);
      const std::string name(1, static_cast<char>('a' + below(6)));
      if (mistake_ == Mistake::kRecoversWhilePurging) one.branch.is_purging = false;
      if (in.project.deleted) return order_project_recovery(in, operation);
      if (one.branch.deleted) return order_recovery(in, operation, one);
      if (one.branch.is_snapshot()) return order_deletion(in, operation, one, now());
      const size_t kind = below(30);
      if (kind < 9) return order_branch(in, operation, {new_id(), other.id}, kind == 0);
      if (kind < 16) return order_restore(in, operation, one.id, {new_id(), other.id}, below(2) ? name : "", now());
      if (kind < 22) return order_deletion(in, operation, one, now());
      if (kind < 23) return order_project_deletion(in, operation, now());
      if (kind < 25 && &one != &other && other.branch.is_listed()) return order_swap(operation, one, other);
      operation.shares = {one.branch.id};
      if (kind < 26) return rename_branch(in, one, name);
      if (kind < 27) return set_default_branch(in, one);
      return set_lifetime(in, one, below(4) == 0, below(3) ? now().at + 5 : 0, now());
    });
  }

  void start_compute() {
    TimelineConfig timeline = any_of(tenant());
    if (mistake_ == Mistake::kStartsWhileClosed) timeline.branch.is_closed = false;
    if (!timeline.creation && check_may_start(tenant(), timeline)) computes_[timeline.branch.id] = timeline.id;
  }

  void pass_time() {
    time_ += static_cast<int64_t>(below(8));
    if (below(4) == 0) jump_ = 1000 * static_cast<int64_t>(below(3));
    for (const Chore& chore : due_chores(tenant(), now(), kRecoveryMs))
      submit([&](TenantConfig& in, Operation& operation) { return order_chore(in, operation, chore, now()); });
  }

  void crash() {
    outcomes_.clear();
    if (mistake_ == Mistake::kNoResume) open_.clear();
  }

  void take_effect(const Step& step) {
    const auto is_meant = [&](const TimelineId& id) { return !step.timeline.is_valid() || id == step.timeline; };
    const TimelineConfig* timeline = tenant().find_timeline(step.timeline);
    if (step.kind == StepKind::kCreateTimeline && timeline) storage_[step.timeline] = timeline->ancestor_id;
    if (step.kind == StepKind::kRemoveEndpoints || (step.kind == StepKind::kStopEndpoints && mistake_ != Mistake::kSwapWithoutStop))
      std::erase_if(computes_, [&](const auto& each) { return is_meant(each.second); });
    if (step.kind != StepKind::kPurge) return;
    for (const auto& [id, time] : last_alive_)
      demand(!is_meant(id) || time_ - time >= kRecoveryMs, "a branch is purged before its time");
    std::erase_if(storage_, [&](const auto& each) { return is_meant(each.first); });
  }

  // Models one half of Engine::take_step(), either the effect or the commit. After an error, the effect may or may not
  // have happened.
  void advance(bool with_faults) {
    if (open_.empty()) return;
    Operation& operation = open_[below(open_.size())];
    const Step step = operation.steps[operation.next_step];
    const bool has_fault = with_faults && below(6) == 0;
    const auto outcome = outcomes_.extract(operation.id);
    if (outcome.empty()) {
      if (!has_fault || below(2)) take_effect(step);
      outcomes_[operation.id] = Lsn(1);
      if (has_fault && mistake_ != Mistake::kStepStoredBeforeEffect)
        outcomes_[operation.id] = fail(below(3) ? ErrorCode::kTimeout : ErrorCode::kInvalid, "");
      return;
    }
    const std::string moved = step.kind == StepKind::kSwap ? operation.branch_id : "";
    conclude_step(config_, operation, outcome.mapped(), now());
    if (!moved.empty() && outcome.mapped() && !operation.has_failed) {
      demand(tenant().find_timeline(step.other)->branch.id == moved, "a restore has ended, and its branch is not restored");
      if (has_fault && mistake_ == Mistake::kStepStoredApartFromState) --operation.next_step;
    }
    if (operation.has_failed && mistake_ == Mistake::kRefusedIsForgotten)
      std::erase_if(tenant().timelines, [&](const auto& each) { return each.id == step.timeline; });
    std::erase_if(open_, [](const Operation& each) { return !each.is_open(); });
  }

  std::mt19937 random_;
  const Mistake mistake_;
  ClusterConfig config_;  // config_ and open_ survive a crash.
  std::vector<Operation> open_;
  std::map<std::string, Result<Lsn>> outcomes_;
  std::map<TimelineId, std::optional<TimelineId>> storage_;  // Maps timelines to their ancestors.
  std::map<std::string, TimelineId> computes_;               // Keyed by branch id.
  std::map<TimelineId, int64_t> last_alive_;
  int64_t time_ = 1, jump_ = 0;
  uint8_t last_id_ = 0;
  int last_operation_ = 0;
  std::string wrong_;
};

TEST(ControlModel, TenThousandSchedulesKeepTheInvariants) {
  for (uint32_t seed = 0; seed < (kSanitized ? 200 : 10'000); ++seed)
    ASSERT_EQ(ControlModel(seed, Mistake::kNone).run(), "") << "seed " << seed;
}

TEST(ControlModel, EachPlantedBugIsFound) {
  for (int mistake = 1; mistake < static_cast<int>(Mistake::kCount); ++mistake) {
    uint32_t seed = 0;
    while (seed < 2000 && ControlModel(seed, Mistake(mistake)).run().empty()) ++seed;
    EXPECT_LT(seed, 2000u) << "mistake " << mistake;
  }
}

}  // namespace
}  // namespace helium::control
