// Goal: no history of branches makes a merge repeat or lose a change.
// Method: random writes, merges, restores, promotions and deletions run on a model in which the content of a state is a
// set of changes. Some histories also lose records or rename the database. The model keeps every timeline as it was
// created. A base that is not refused must have exactly the changes that both sides have, and sides with the same rows
// must not be refused for a missing record. Planted bugs show that the model notices a wrong base. HELIUM_MERGE_SEEDS
// sets the number of histories.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <random>
#include <ranges>

#include "control/core/branch_rules.h"
#include "control/core/hidden_snapshots.h"
#include "control/features/merges/merge_base.h"

namespace helium::merges {
namespace {

enum class GraphBug {
  kNone,
  kPromotionForgetsAncestors,
  kDeletionRemovesRecords,
  kRowsAreIgnored,
  kLostRecordsCountAsRemoved,
  kAcceptedMergeHidesLoss
};

class MergeModel {
 public:
  MergeModel(uint64_t seed, GraphBug bug)
      : random_(seed), bug_(bug), loses_records_(seed % 4 == 0), renames_(seed % 4 == 1) {
    add_timeline(std::nullopt, "br-");
  }

  // Returns the steps up to the first wrong base or needless refusal, or an empty string.
  std::string run() {
    for (int step = 0; step < 40; ++step) {
      const size_t kind = pick(20);
      if (kind < 2 && renames_)
        rename_database(pick_branch());
      else if (kind < 5)
        write(pick_branch());
      else if (kind < 8)
        add_timeline(pick_state(), "br-");
      else if (kind < 10)
        restore(pick_branch());
      else if (kind < 12)
        delete_permanently(pick_branch());
      else if (kind < 13)
        promote(pick_branch());
      else if (!merge(pick_branch(), pick_branch(), /*is_partial=*/kind < 15))
        return steps_;
      clean_up();
    }
    return "";
  }

  int merges_after_merges = 0;  // Their base was the state of an earlier merge.

 private:
  using Changes = std::set<int>;
  struct Content {
    Changes changes{};
    std::vector<MergeRow> rows{};
    std::string database = "a";
  };

  size_t pick(size_t count) { return random_() % count; }
  static int number_of(const TimelineId& id) { return id.bytes[0]; }
  jobs::State end_of(const TimelineId& id) const { return {tenant_.id, id, history_.at(id).rbegin()->first}; }

  TimelineId pick_branch() {
    std::vector<TimelineId> listed;
    for (const state::TimelineConfig& each : tenant_.timelines)
      if (each.branch.is_listed()) listed.push_back(each.id);
    return listed[pick(listed.size())];
  }
  jobs::State pick_state() {
    const TimelineId id = pick_branch();
    if (pick(2) == 0) return end_of(id);
    const auto& states = history_.at(id);
    const Lsn lsn = std::next(states.begin(), pick(states.size()))->first;
    return {tenant_.id, id, std::max(lsn, tenant_.find_timeline(id)->start_lsn)};
  }
  const Content& content_of(const jobs::State& state) const {
    return std::prev(history_.at(state.timeline).upper_bound(state.lsn))->second;
  }

  TimelineId add_timeline(std::optional<jobs::State> start, std::string_view prefix) {
    const TimelineId id{{static_cast<uint8_t>(history_.size() + 1)}};
    const std::string name = fmt::format("{}{}", prefix, number_of(id));
    const Lsn lsn = start ? start->lsn : Lsn(1);
    tenant_.timelines.push_back({.id = id,
                                 .branch_name = name,
                                 .ancestor_id = start.transform([](const jobs::State& each) { return each.timeline; }),
                                 .start_lsn = lsn,
                                 .branch = {.id = name}});
    auto& states = history_[id] = {{lsn, {}}};
    if (!start) return id;
    states = {history_.at(start->timeline).begin(), history_.at(start->timeline).upper_bound(lsn)};
    states.emplace(lsn, content_of(*start));
    steps_ += fmt::format("create {} at {}@{}\n", name, number_of(start->timeline), lsn.bytes());
    return id;
  }
  Content& commit(const TimelineId& id) {
    const jobs::State end = end_of(id);
    return history_.at(id).emplace(Lsn(end.lsn.bytes() + 2 + pick(9)), content_of(end)).first->second;
  }

  void write(const TimelineId& id) {
    commit(id).changes.insert(++last_change_);
    steps_ += fmt::format("write {} to {}@{}\n", last_change_, number_of(id), end_of(id).lsn.bytes());
  }
  void rename_database(const TimelineId& id) {
    std::string& name = commit(id).database;
    name = name == "a" ? "b" : "a";
    steps_ += fmt::format("rename the database to {} at {}@{}\n", name, number_of(id), end_of(id).lsn.bytes());
  }
  // The old timeline becomes a backup branch.
  void restore(const TimelineId& id) {
    const TimelineId restored = add_timeline(pick_state(), "br-");
    std::swap(tenant_.find_timeline(id)->branch, tenant_.find_timeline(restored)->branch);
    steps_ += fmt::format("move the branch of {} to {}\n", number_of(id), number_of(restored));
  }
  void delete_permanently(const TimelineId& id) {
    if (pick_branch() == id) return;  // One branch must stay.
    state::Branch& branch = tenant_.find_timeline(id)->branch;
    branch.deleted = {1, 1};
    branch.is_purging = true;
    steps_ += fmt::format("delete {}\n", number_of(id));
    if (bug_ == GraphBug::kDeletionRemovesRecords)
      remove_records([&](const MergeRecord& each) { return each.source_branch_id == branch.id; });
  }
  void promote(const TimelineId& id) {
    const state::TimelineConfig promoted = *tenant_.find_timeline(id);
    if (!promoted.ancestor_id) return;
    std::set<std::string> children;
    for (const state::TimelineConfig& each : tenant_.timelines)
      if (each.ancestor_id == promoted.ancestor_id && each.start_lsn <= promoted.start_lsn)
        children.insert(to_string(each.id));
    control::record_promotion(tenant_, id, children);
    if (bug_ == GraphBug::kPromotionForgetsAncestors) tenant_.find_timeline(id)->former_ancestors.clear();
    steps_ += fmt::format("promote {}\n", number_of(id));
  }

  std::vector<MergeRecord> records_for(const jobs::State& state) const {
    const auto is_of_database = [&](const MergeRecord& each) { return each.database == content_of(state).database; };
    return records_ | std::views::filter(is_of_database) | std::ranges::to<std::vector>();
  }

  Head read_head(const TimelineId& id) const {
    Head head{end_of(id), {}, content_of(end_of(id)).rows};
    const std::vector<MergeRecord> records = records_for(head.state);
    for (const MergeRow& row : head.rows)
      if (std::ranges::contains(records, row.request_id, &MergeRecord::request_id))
        head.contained.insert(row.request_id);
    if (bug_ == GraphBug::kRowsAreIgnored) head.rows.clear();
    return head;
  }

  Changes shared_changes(const Head& source, const Head& target) const {
    Changes shared;
    std::ranges::set_intersection(content_of(source.state).changes, content_of(target.state).changes,
                                  std::inserter(shared, shared.end()));
    return shared;
  }

  std::optional<MergeBase> choose_base(MergeBases bases, const Head& source, const Head& target) const {
    MergeBase& base = bases.lowest.at(0);
    if (tenant_.find_timeline(base.state.timeline) == nullptr) return std::nullopt;
    const Content& content = content_of(base.state);
    // A user accepts a missing record after checking that the base is right.
    if ((loses_records_ || renames_) && content.changes == shared_changes(source, target))
      base.unrecorded_request_id.clear();
    if (find_unclear_base(bases) || content.database != content_of(target.state).database) return std::nullopt;
    return base;
  }

  // Returns false if the base is wrong, or if the merge is refused needlessly.
  bool merge(const TimelineId& from, const TimelineId& to, bool is_partial) {
    const Head source = read_head(from), target = read_head(to);
    const std::string database = content_of(target.state).database;
    if (from == to || content_of(source.state).database != database ||
        !jobs::find_fork(tenant_, source.state, target.state))
      return true;
    const MergeBases bases = find_merge_bases(tenant_, records_for(target.state), removed_, source, target);
    if (const std::string& id = bases.lowest.at(0).unrecorded_request_id;
        !id.empty() && std::ranges::equal(source.rows, target.rows, {}, &MergeRow::request_id, &MergeRow::request_id)) {
      steps_ += fmt::format("refuse to merge {} into {} because of {}\n", number_of(from), number_of(to), id);
      return false;
    }
    const std::optional<MergeBase> base = choose_base(bases, source, target);
    if (!base) return true;
    const std::string request_id = fmt::format("mr-{}", ++last_merge_);
    steps_ += fmt::format("{}: merge {}{} into {} from {}@{}\n", request_id, is_partial ? "a part of " : "",
                          number_of(from), number_of(to), number_of(base->state.timeline), base->state.lsn.bytes());
    Changes taken = content_of(source.state).changes;
    const Changes shared = shared_changes(source, target);
    if (content_of(base->state).changes != shared) return false;
    merges_after_merges += !base->request_id.empty();

    const std::string snapshot_prefix = fmt::format("{}-", control::kMergeSnapshotPrefix);
    MergeRecord record{.request_id = request_id,
                       .source_branch_id = tenant_.find_timeline(from)->branch.id,
                       .target_branch_id = tenant_.find_timeline(to)->branch.id,
                       .database = database,
                       .target_timeline = to,
                       .target_lsn = target.state.lsn,
                       .merged_at = last_merge_,
                       .contained = source.contained,
                       .lost = base->lost_in_source};
    if (bug_ == GraphBug::kAcceptedMergeHidesLoss) record.lost.clear();
    jobs::State merged = source.state;
    if (is_partial) {
      std::erase_if(taken, [&](int change) { return !shared.contains(change) && pick(2) == 0; });
      const TimelineId copy = add_timeline(base->state, snapshot_prefix);
      commit(copy).changes = taken;
      merged = end_of(copy);
      record.origin = lineage_of(tenant_, source.state);
      record.in_origin = std::exchange(record.contained, base->contained);
    }
    record.merged = lineage_of(tenant_, merged);
    record.snapshot = add_timeline(merged, snapshot_prefix);
    Content& result = commit(to);
    result.changes.insert_range(taken);
    result.rows.push_back({request_id, Lsn(target.state.lsn.bytes() + 1), source.state});
    if (loses_records_ && pick(4) == 0) {
      steps_ += "lose its record\n";
      if (bug_ == GraphBug::kLostRecordsCountAsRemoved) removed_.insert(request_id);
    } else {
      records_.push_back(std::move(record));
    }
    return true;
  }

  void remove_records(const auto& is_obsolete) {
    removed_.insert_range(records_ | std::views::filter(is_obsolete) | std::views::transform(&MergeRecord::request_id));
    std::erase_if(records_, is_obsolete);
  }

  // Does what remove_unneeded_timelines() and the housekeeper do.
  void clean_up() {
    const Retention retention = plan_retention(tenant_, records_);
    remove_records(
        [&](const MergeRecord& each) { return std::ranges::contains(retention.obsolete_records, each.request_id); });
    for (const std::string& id : retention.obsolete_records) steps_ += fmt::format("remove {}\n", id);
    for (state::TimelineConfig& each : tenant_.timelines.change_all()) {
      if (!control::is_hidden_snapshot(each.branch) || retention.snapshots.contains(each.id)) continue;
      each.branch.deleted = {1, 1};
      each.branch.is_purging = true;
    }
    for (const control::ExpiryTask& task : control::due_expiry_tasks(tenant_, {1, 1}, /*recovery_ms=*/1))
      tenant_.timelines.erase_if([&](const state::TimelineConfig& each) { return each.id == task.timeline; });
  }

  std::mt19937_64 random_;
  const GraphBug bug_;
  const bool loses_records_, renames_;
  state::TenantConfig tenant_;
  std::vector<MergeRecord> records_;
  std::set<std::string> removed_;
  std::map<TimelineId, std::map<Lsn, Content>> history_;  // of every timeline that has existed, with what it inherits
  int last_change_ = 0, last_merge_ = 0;
  std::string steps_;
};

TEST(MergeModel, EveryBaseHasTheChangesThatBothSidesHave) {
  const char* const variable = std::getenv("HELIUM_MERGE_SEEDS");
  const int seeds = variable != nullptr ? std::stoi(variable) : 300;
  int merges_after_merges = 0;
  for (int seed = 0; seed < seeds; ++seed) {
    MergeModel model(seed, GraphBug::kNone);
    const std::string steps = model.run();
    ASSERT_TRUE(steps.empty()) << "seed " << seed << ":\n" << steps;
    merges_after_merges += model.merges_after_merges;
  }
  EXPECT_GT(merges_after_merges, seeds);
}

TEST(MergeModel, FindsPlantedBugs) {
  for (const GraphBug bug :
       {GraphBug::kPromotionForgetsAncestors, GraphBug::kDeletionRemovesRecords, GraphBug::kRowsAreIgnored,
        GraphBug::kLostRecordsCountAsRemoved, GraphBug::kAcceptedMergeHidesLoss}) {
    const auto fails = [&](int seed) { return !MergeModel(seed, bug).run().empty(); };
    EXPECT_TRUE(std::ranges::any_of(std::views::iota(0, 5000), fails)) << "bug " << std::to_underlying(bug);
  }
}

}  // namespace
}  // namespace helium::merges
