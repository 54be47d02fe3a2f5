// Goal: for any requests and any crash of the daemon, no timeline is lost or leaked, no compute writes to a timeline
// that its branch has left, and nothing is purged early.
// Method: run the real rules and apply_step_outcome() against a small model, in seeded schedules of requests, effects,
// commits, lost responses, crashes, starts and clock jumps. Planted bugs show that the checks detect errors.
#include <gtest/gtest.h>

#include <random>

#include "common/base/testing/sanitized.h"
#include "control/core/branch_rules.h"
#include "control/core/operations/step_outcome.h"

namespace helium::control {
namespace {

enum class PlantedBug {
  kNone,
  kEffectBeforeOperationIsStored,
  kStepStoredBeforeEffect,
  kStepStoredApartFromState,
  kNoResume,
  kConflictsAreIgnored,
  kStartsWhileClosed,
  kSwapWithoutStop,
  kWallClockAlone,
  kFailedCreationIsDropped,
  kRecoversWhilePurging,
  kCount,
};

class ControlModel {
 public:
  ControlModel(uint32_t seed, PlantedBug bug) : random_(seed), bug_(bug) {
    config_.tenants = {{.timelines = {{.id = new_id(), .branch_name = "main", .branch = {.id = "br-0"}}}}};
    storage_[tenant().timelines[0].id] = {};
  }

  // Returns the violated invariant, or an empty string.
  std::string run() {
    for (int round = 0; round < 80 && check_invariants(); ++round) {
      const size_t event = random_below(20);
      if (event < 5)
        submit_random_request();
      else if (event < 14)
        advance(true);
      else if (event < 17)
        start_compute();
      else if (event < 19)
        pass_time();
      else
        crash();
    }
    for (int round = 0; round < 1000 && check_invariants() && !open_.empty(); ++round) advance(false);
    if (!check_invariants()) return violation_;
    expect(open_.empty(), "an operation does not end");
    for (const state::TimelineConfig& each : tenant().timelines) {
      expect(each.branch.deleted || (!each.creation && !each.branch.is_closed), "a branch stays unfinished");
      expect(!(each.branch.deleted || tenant().project.deleted) || !computes_.contains(each.branch.id),
             "a deleted branch has a compute");
    }
    return violation_;
  }

 private:
  static constexpr int64_t kRecoveryMs = 10;

  state::TenantConfig& tenant() { return config_.tenants[0]; }
  size_t random_below(size_t bound) { return random_() % bound; }
  TimelineId new_id() { return {{++last_id_}}; }
  state::TimelineConfig& random_timeline(state::TenantConfig& in) {
    return in.timelines[random_below(in.timelines.size())];
  }
  state::Instant now() const { return {time_ + jump_, bug_ == PlantedBug::kWallClockAlone ? time_ + jump_ : time_}; }
  void expect(bool holds, const char* violation) {
    if (!holds && violation_.empty()) violation_ = violation;
  }

  bool check_invariants() {
    for (const auto& [id, ancestor] : storage_) {
      expect(config_.find_timeline({{}, id}), "storage has a timeline that nobody knows");
      expect(!ancestor || storage_.contains(*ancestor), "an ancestor was purged");
    }
    if (config_.tenants.empty()) return false;
    for (const state::TimelineConfig& each : tenant().timelines) {
      expect(each.creation || each.branch.is_purging || tenant().project.is_purging || storage_.contains(each.id),
             "a timeline is lost");
      expect(tenant().find_branch(each.branch_name) == &each, "two branches have one name");
      expect(!each.branch.is_protected || !each.branch.deleted, "a protected branch is deleted");
      if (!each.branch.deleted && !tenant().project.deleted && !each.creation) last_alive_[each.id] = time_;
    }
    for (const auto& [branch, timeline] : computes_) {
      const state::TimelineConfig* now = find_branch_by_id(tenant(), branch);
      expect(now != nullptr && now->id == timeline, "a compute writes to a timeline that its branch has left");
    }
    expect(default_branch(tenant()).branch.is_listed(), "the default branch is deleted");
    return violation_.empty();
  }

  // Models Engine::submit().
  void submit(const std::function<Status(state::TenantConfig&, Operation&)>& fill) {
    state::TenantConfig changed = tenant();
    Operation operation{.id = std::to_string(++last_operation_)};
    if (!fill(changed, operation) || (bug_ != PlantedBug::kConflictsAreIgnored && !check_no_conflict(operation, open_)))
      return;
    if (bug_ == PlantedBug::kEffectBeforeOperationIsStored && operation.is_open() && random_below(8) == 0) {
      if (changed.timelines.back().creation) storage_[changed.timelines.back().id] = {};
      return crash();
    }
    tenant() = std::move(changed);
    if (operation.is_open()) open_.push_back(std::move(operation));
  }

  void submit_random_request() {
    submit([&](state::TenantConfig& in, Operation& operation) -> Status {
      state::TimelineConfig &one = random_timeline(in), &other = random_timeline(in);
      const std::string name(1, static_cast<char>('a' + random_below(6)));
      if (bug_ == PlantedBug::kRecoversWhilePurging) one.branch.is_purging = false;
      if (in.project.deleted) return plan_project_recovery(in, operation);
      if (one.branch.deleted) return plan_recovery(in, operation, one);
      if (one.branch.is_snapshot()) return plan_deletion(in, operation, one, now());
      const size_t kind = random_below(30);
      if (kind < 9) return plan_branch(in, operation, {new_id(), other.id}, kind == 0);
      if (kind < 16)
        return plan_restore(in, operation, one.id, {new_id(), other.id}, random_below(2) ? name : "", now());
      if (kind < 22) return plan_deletion(in, operation, one, now());
      if (kind < 23) return plan_project_deletion(in, operation, now());
      if (kind < 25 && &one != &other && other.branch.is_listed()) return plan_swap(operation, one, other);
      operation.shares = {one.branch.id};
      if (kind < 26) return rename_branch(in, one, name);
      if (kind < 27) return set_default_branch(in, one);
      return set_lifetime(in, one, random_below(4) == 0, random_below(3) ? now().at + 5 : 0, now());
    });
  }

  void start_compute() {
    state::TimelineConfig timeline = random_timeline(tenant());
    if (bug_ == PlantedBug::kStartsWhileClosed) timeline.branch.is_closed = false;
    if (!timeline.creation && check_may_start(tenant(), timeline)) computes_[timeline.branch.id] = timeline.id;
  }

  void pass_time() {
    time_ += static_cast<int64_t>(random_below(8));
    if (random_below(4) == 0) jump_ = 1000 * static_cast<int64_t>(random_below(3));
    for (const ExpiryTask& due_task : due_expiry_tasks(tenant(), now(), kRecoveryMs))
      submit([&](state::TenantConfig& in, Operation& operation) {
        return plan_expiry_task(in, operation, due_task, now());
      });
  }

  void crash() {
    outcomes_.clear();
    if (bug_ == PlantedBug::kNoResume) open_.clear();
  }

  void perform_effect(const Step& step) {
    const auto is_target = [&](const TimelineId& id) { return !step.timeline.is_valid() || id == step.timeline; };
    const state::TimelineConfig* timeline = tenant().find_timeline(step.timeline);
    if (step.kind == StepKind::kCreateTimeline && timeline) storage_[step.timeline] = timeline->ancestor_id;
    if (step.kind == StepKind::kRemoveEndpoints ||
        (step.kind == StepKind::kStopEndpoints && bug_ != PlantedBug::kSwapWithoutStop))
      std::erase_if(computes_, [&](const auto& each) { return is_target(each.second); });
    if (step.kind != StepKind::kPurge) return;
    for (const auto& [id, time] : last_alive_)
      expect(!is_target(id) || time_ - time >= kRecoveryMs, "a branch is purged before its time");
    std::erase_if(storage_, [&](const auto& each) { return is_target(each.first); });
  }

  // Models one half of Engine::run_step(), either the effect or the commit. After an error, the effect may or may not
  // have happened.
  void advance(bool with_faults) {
    if (open_.empty()) return;
    Operation& operation = open_[random_below(open_.size())];
    const Step step = operation.steps[operation.next_step];
    const bool has_fault = with_faults && random_below(6) == 0;
    const auto outcome = outcomes_.extract(operation.id);
    if (outcome.empty()) {
      if (!has_fault || random_below(2)) perform_effect(step);
      outcomes_[operation.id] = Lsn(1);
      if (has_fault && bug_ != PlantedBug::kStepStoredBeforeEffect)
        outcomes_[operation.id] = fail(random_below(3) ? ErrorCode::kTimeout : ErrorCode::kInvalid, "");
      return;
    }
    const std::string moved = step.kind == StepKind::kSwap ? operation.branch_id : "";
    apply_step_outcome(config_, operation, outcome.mapped(), now());
    if (!moved.empty() && outcome.mapped() && !operation.has_failed) {
      expect(tenant().find_timeline(step.other)->branch.id == moved,
             "a restore has ended, and its branch is not restored");
      if (has_fault && bug_ == PlantedBug::kStepStoredApartFromState) --operation.next_step;
    }
    if (operation.has_failed && bug_ == PlantedBug::kFailedCreationIsDropped)
      tenant().timelines.erase_if([&](const auto& each) { return each.id == step.timeline; });
    std::erase_if(open_, [](const Operation& each) { return !each.is_open(); });
  }

  std::mt19937 random_;
  const PlantedBug bug_;
  state::ClusterConfig config_;  // config_ and open_ model control.db, so they survive a simulated crash.
  std::vector<Operation> open_;
  std::map<std::string, Result<Lsn>> outcomes_;
  std::map<TimelineId, std::optional<TimelineId>> storage_;  // Maps timelines to their ancestors.
  // The timeline that each running compute writes to, by branch id.
  std::map<std::string, TimelineId> computes_;
  std::map<TimelineId, int64_t> last_alive_;
  int64_t time_ = 1, jump_ = 0;
  uint8_t last_id_ = 0;
  int last_operation_ = 0;
  std::string violation_;
};

void run_control_schedules(uint32_t count) {
  for (uint32_t seed = 0; seed < count; ++seed)
    ASSERT_EQ(ControlModel(seed, PlantedBug::kNone).run(), "") << "seed " << seed;
}

TEST(ControlModel, SchedulesKeepTheInvariants) { run_control_schedules(kSanitized ? 200 : 2'000); }
TEST(ControlModel, LongSeriesOfSchedulesKeepsTheInvariants) { run_control_schedules(10'000); }

TEST(ControlModel, EachPlantedBugIsFound) {
  for (int bug = 1; bug < static_cast<int>(PlantedBug::kCount); ++bug) {
    uint32_t seed = 0;
    while (seed < 2000 && ControlModel(seed, PlantedBug(bug)).run().empty()) ++seed;
    EXPECT_LT(seed, 2000u) << "no schedule found planted bug " << bug;
  }
}

}  // namespace
}  // namespace helium::control
