#include "control/features/merges/merge_base.h"

#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <list>
#include <ranges>
#include <tuple>

#include "control/core/branch_parents.h"
#include "control/core/hidden_snapshots.h"

namespace helium::merges {
namespace {

// Returns the timelines that will stay, and those of which a branch or a snapshot that will stay has some history.
std::set<TimelineId> find_retained_history(const state::TenantConfig& tenant) {
  std::set<TimelineId> retained;
  for (const state::TimelineConfig& each : tenant.timelines) {
    if (each.branch.is_purging) continue;
    retained.insert(each.id);
    if (!control::is_hidden_snapshot(each.branch))
      retained.insert_range(control::ancestors_of(tenant, each.id) | std::views::transform(&state::Ancestor::id));
  }
  return retained;
}

const state::TimelineConfig* find_snapshot(const state::TenantConfig& tenant, const MergeRecord& record) {
  const state::TimelineConfig* snapshot = tenant.find_timeline(record.snapshot);
  return snapshot != nullptr && !snapshot->branch.is_purging ? snapshot : nullptr;
}

bool lineage_has(const Lineage& lineage, const jobs::State& state) {
  return std::ranges::any_of(
      lineage, [&](const jobs::State& each) { return each.timeline == state.timeline && each.lsn >= state.lsn; });
}

using RecordsById = std::map<std::string, MergeRecord>;

// All ancestors of one state.
class Ancestry {
 public:
  // The state itself, or one that was merged into an ancestor of it.
  struct Tip {
    Lineage lineage;
    const std::set<std::string>* contained = nullptr;
    const MergeRecord* record = nullptr;
    const Identities* identities = nullptr;  // from this state to `next`
    const Tip* next = nullptr;               // on the way to the state itself

    Identities identities_to_head() const {
      return next ? compose(*identities, next->identities_to_head()) : Identities();
    }
    // Returns the request id of a merge on the way to the state itself that lacks its identities, or an empty string.
    std::string find_unverified_merge() const {
      if (next == nullptr) return "";
      return record->outcome == MergeOutcome::kCommitted ? next->find_unverified_merge() : record->request_id;
    }
  };
  struct Reach {
    Lsn lsn;
    const Tip* tip = nullptr;
  };

  // `records` and `contained` must outlive this object.
  Ancestry(const RecordsById& records, const Lineage& lineage, const std::set<std::string>& contained) {
    add({lineage, &contained});
    for (size_t done = 0; done < tips_.size();) {
      for (; done < tips_.size(); ++done) {
        for (const std::string& id : *tips_[done].contained)
          if (const auto found = records.find(id); found != records.end())
            add_merged(found->second, found->second.to_target, tips_[done]);
      }
      // A source without changes of its own is an ancestor of the merged state, so it cannot descend from it too.
      // The first way to a state is kept, so the merges that have all their identities come first.
      for (const bool is_committed : {true, false}) {
        for (const auto& [id, record] : records) {
          if (record.origin.empty() || is_committed != (record.outcome == MergeOutcome::kCommitted)) continue;
          if (has(record.origin[0]) && !lineage_has(record.merged, record.origin[0]))
            add_merged(record, record.to_origin, *reach_.at(record.origin[0].timeline).tip);
        }
      }
    }
  }
  Ancestry(const Ancestry&) = delete;

  bool has(const jobs::State& state) const {
    return reach_.contains(state.timeline) && reach_.at(state.timeline).lsn >= state.lsn;
  }
  bool has(const MergeRecord& record) const { return merges_.contains(&record); }
  const std::set<const MergeRecord*>& merges() const { return merges_; }
  const std::map<TimelineId, Reach>& reach() const { return reach_; }  // the last ancestor on each timeline

 private:
  void add_merged(const MergeRecord& record, const Identities& identities, const Tip& next) {
    if (merges_.insert(&record).second) add({record.merged, &record.contained, &record, &identities, &next});
  }
  void add(Tip tip) {
    const Tip& added = tips_.emplace_back(std::move(tip));
    for (const jobs::State& each : added.lineage)
      if (!has(each)) reach_[each.timeline] = {each.lsn, &added};
  }

  std::deque<Tip> tips_;
  std::set<const MergeRecord*> merges_;
  std::map<TimelineId, Reach> reach_;
};

// Returns the last state of a timeline that both sides descend from.
MergeBase common_state(const TimelineId& timeline, const Ancestry::Reach& a, const Ancestry::Reach& b) {
  const Ancestry::Tip& earlier = a.lsn < b.lsn || (a.lsn == b.lsn && a.tip->record) ? *a.tip : *b.tip;
  MergeBase base;
  base.lineage.assign(std::ranges::find(earlier.lineage, timeline, &jobs::State::timeline), earlier.lineage.end());
  base.state = base.lineage[0];
  // A row that both have was written before they parted.
  std::ranges::set_intersection(*a.tip->contained, *b.tip->contained,
                                std::inserter(base.contained, base.contained.end()));
  if (earlier.record) base.request_id = earlier.record->request_id;
  return base;
}

// Returns another name of a state if that is more likely to be retained. A timeline retains its start, and a promoted
// timeline outlives its former ancestors.
jobs::State retained_name(const state::TenantConfig& tenant, const jobs::State& state, const TimelineId& preferred) {
  const auto has_state = [&](const state::TimelineConfig& each) {
    return !each.creation && !each.branch.deleted && lineage_of(tenant, {tenant.id, each.id, state.lsn})[0] == state;
  };
  const auto starts_there = [&](const state::TimelineConfig& each) {
    return each.ancestor_id && each.start_lsn == state.lsn && has_state(each);
  };
  const state::TimelineConfig* found = tenant.find_timeline(preferred);
  if (found != nullptr && starts_there(*found)) return {tenant.id, preferred, state.lsn};
  auto any = std::ranges::find_if(tenant.timelines, starts_there);
  if (any == tenant.timelines.end()) {
    any = std::ranges::find_if(tenant.timelines, [&](const state::TimelineConfig& each) {
      return !each.former_ancestors.empty() && has_state(each);
    });
  }
  return any == tenant.timelines.end() ? state : jobs::State{tenant.id, any->id, state.lsn};
}

// Returns the states of which only `own` may have got a part, each with the partial merge that has brought it. The
// source of such a merge can itself have got only a part of a state.
std::vector<std::pair<jobs::State, const MergeRecord*>> find_partly_merged_states(const RecordsById& records,
                                                                                  const Ancestry& own,
                                                                                  const Ancestry& other) {
  struct Part {
    const MergeRecord *taken_by, *passed_on_by;
  };
  std::vector<Part> queue;
  std::set<const MergeRecord*> queued;
  for (const auto& [id, record] : records)
    if (!record.origin.empty() && own.has(record) && !other.has(record) && queued.insert(&record).second)
      queue.emplace_back(&record, &record);
  std::vector<std::pair<jobs::State, const MergeRecord*>> states;
  for (size_t i = 0; i < queue.size(); ++i) {
    const Part part = queue[i];
    const Ancestry origin(records, part.taken_by->origin, part.taken_by->in_origin);
    for (const auto& [timeline, reach] : origin.reach())
      states.push_back({{part.taken_by->origin[0].tenant, timeline, reach.lsn}, part.passed_on_by});
    for (const auto& [id, record] : records) {
      if (!record.origin.empty() && origin.has(record) && !origin.has(record.origin[0]) && !other.has(record) &&
          queued.insert(&record).second)
        queue.emplace_back(&record, part.passed_on_by);
    }
  }
  return states;
}

// Returns a merge that only `own` has, and that took a part of a source of which `other` has something that `own`
// lacks.
std::string find_overlapping_merge(const RecordsById& records, const Ancestry& own, const Ancestry& other) {
  std::map<TimelineId, Lsn> seen;  // by `other`, completely or in part
  for (const auto& [timeline, reach] : other.reach()) seen[timeline] = reach.lsn;
  for (const auto& [state, record] : find_partly_merged_states(records, other, own))
    seen[state.timeline] = std::max(seen[state.timeline], state.lsn);
  for (const auto& [state, record] : find_partly_merged_states(records, own, other)) {
    if (seen.contains(state.timeline) &&
        !own.has({state.tenant, state.timeline, std::min(state.lsn, seen[state.timeline])}))
      return record->request_id;
  }
  return "";
}

// A partial merge takes a part of its source, and leaves the rest. This returns the partial merges whose part `base`
// has without the rest, while `side` has some or all of the rest. The oldest is the first. A merge is left out if the
// record of a later one includes its effects.
std::vector<const MergeRecord*> find_unfinished_merges(const RecordsById& records, const Ancestry& base,
                                                       const Ancestry& side) {
  std::list<Ancestry> partly_merged;  // the sources of which only `side` has got a part
  for (const auto& [id, record] : records) {
    if (!record.origin.empty() && side.has(record.merged[0]) && !base.has(record.merged[0]))
      partly_merged.emplace_back(records, record.origin, record.in_origin);
  }
  std::vector<const MergeRecord*> found;
  for (const auto& [id, record] : records) {
    if (record.origin.empty() || !base.has(record.merged[0]) || base.has(record.origin[0])) continue;
    const auto has_rest = [&](const Ancestry& each) { return each.has(record.origin[0]); };
    if (has_rest(side) || std::ranges::any_of(partly_merged, has_rest)) found.push_back(&record);
  }
  std::ranges::sort(found, std::greater(), &MergeRecord::merged_at);
  for (size_t i = 0; i < found.size(); ++i) {
    const MergeRecord* const later = found[i];
    const Ancestry part(records, later->merged, later->contained), origin(records, later->origin, later->in_origin);
    const auto is_included = [&](const MergeRecord* each) {
      return part.has(each->merged[0]) && origin.has(each->origin[0]);
    };
    found.erase(std::remove_if(found.begin() + i + 1, found.end(), is_included), found.end());
  }
  std::ranges::reverse(found);
  return found;
}

void add_partial_effects(const RecordsById& records, const Ancestry& source, const Ancestry& target, MergeBase& base) {
  const Ancestry of_base(records, base.lineage, base.contained);
  for (const Ancestry* side : {&source, &target}) {
    for (const MergeRecord* record : find_unfinished_merges(records, of_base, *side)) {
      // If the side has both the rest and the merge itself, the merge that joined them has compared a migration's rows.
      const bool has_compared_rows = base.contained.contains(record->request_id);
      for (const nlohmann::json& effect : record->partial_effects) {
        if (has_compared_rows && effect.value("kind", "") == "migrated_rows") continue;
        base.partial_effects.push_back(effect);
        if (side == &target) base.partial_effects.back()["of_target"] = true;
      }
    }
  }
}

// Returns the rows of `own` that do not count as merges, and that neither `other` nor `base` has. A row is left out if
// a later one that counts has the same source, as with the oldest of many merges.
std::vector<MergeRow> find_unrecorded_rows(const state::TenantConfig& tenant, const RecordsById& records,
                                           const Ancestry& base, const Head& own, const Head& other) {
  const auto of_other = other.rows | std::views::transform(&MergeRow::request_id) | std::ranges::to<std::set>();
  std::map<TimelineId, Lsn> recorded;  // the last row that counts, for each source
  std::vector<MergeRow> rows;
  for (const MergeRow& row : own.rows) {
    if (records.contains(row.request_id) && own.contained.contains(row.request_id))
      recorded[row.source.timeline] = std::max(recorded[row.source.timeline], row.lsn);
    else if (!of_other.contains(row.request_id) &&
             !base.has(lineage_of(tenant, {tenant.id, own.state.timeline, row.lsn})[0]))
      rows.push_back(row);
  }
  std::erase_if(rows, [&](const MergeRow& row) { return row.lsn < recorded[row.source.timeline]; });
  return rows;
}

// Returns the merges of a head whose records were lost, including those that accepted merges have brought.
std::set<std::string> find_lost_merges(const RecordsById& records, const std::set<std::string>& removed,
                                       const Head& head, const Ancestry& ancestry) {
  constexpr size_t kIdBytesMax = 64;  // A longer id is not from Helium, and must not get into a record.
  std::set<std::string> lost;
  for (const MergeRow& row : head.rows)
    if (!records.contains(row.request_id) && !removed.contains(row.request_id) && row.request_id.size() <= kIdBytesMax)
      lost.insert(row.request_id);
  for (const MergeRecord* each : ancestry.merges()) {
    // A partial merge has brought an unknown part of them, so it counts as a loss of its own.
    if (each->origin.empty())
      lost.insert_range(each->lost);
    else if (!each->lost.empty())
      lost.insert(each->request_id);
  }
  return lost;
}

// Returns the id of a missing record, for an element of find_lost_merges() that may be a partial merge.
std::string find_missing_record(const RecordsById& records, std::string id) {
  // The limit is needed because a forged row can make a record list itself.
  for (size_t i = 0; i < records.size() && records.contains(id) && !records.at(id).lost.empty(); ++i)
    id = *records.at(id).lost.begin();
  return id;
}

// Returns some elements of `own` that `other` lacks. Any one of them stops a merge, so a record needs only a few.
std::set<std::string> sample_difference(const std::set<std::string>& own, const std::set<std::string>& other) {
  return own | std::views::filter([&](const std::string& id) { return !other.contains(id); }) | std::views::take(100) |
         std::ranges::to<std::set>();
}

// Returns a merge of `own` whose record was removed although it is needed. That is the case if a branch has history of
// its source, or if `other` has such a merge of the same source. Nothing tells what else that source had got, so it
// does not matter which branch has the history.
std::string find_unrecorded_merge(const state::TenantConfig& tenant, const RecordsById& records, const Ancestry& base,
                                  const Head& own, const Head& other, const Ancestry& of_other) {
  const std::vector<MergeRow> rows = find_unrecorded_rows(tenant, records, base, own, other);
  if (rows.empty()) return "";
  std::set<TimelineId> reachable = find_retained_history(tenant);
  reachable.insert_range(of_other.reach() | std::views::keys);
  for (const MergeRow& row : find_unrecorded_rows(tenant, records, base, other, own))
    reachable.insert(row.source.timeline);
  const Lineage lineage = lineage_of(tenant, own.state);
  for (const MergeRow& row : rows) {
    for (const jobs::State& each : lineage_of(tenant, row.source))
      if (reachable.contains(each.timeline) && !lineage_has(lineage, each) && !base.has(each)) return row.request_id;
  }
  return "";
}

// Returns true if a branch or another merge has a part of the history that this merge brought to its target.
bool shares_merged_history(const state::TenantConfig& tenant, const std::vector<MergeRecord>& records,
                           const std::set<TimelineId>& retained_history, const MergeRecord& record) {
  const Lineage of_target = lineage_of(tenant, {tenant.id, record.target_timeline, Lsn::max()});
  return std::ranges::any_of(record.source(), [&](const jobs::State& each) {
    if (lineage_has(of_target, each)) return false;
    const auto has_timeline = [&](const MergeRecord& other) {
      return other.target_timeline != record.target_timeline &&
             std::ranges::count(other.source(), each.timeline, &jobs::State::timeline) > 0;
    };
    return retained_history.contains(each.timeline) || std::ranges::any_of(records, has_timeline);
  });
}

}  // namespace

void MergeRecord::set_committed(const MergedIdentities& identities) {
  outcome = MergeOutcome::kCommitted;
  if (has_migration) to_origin = identities.base_to_source;
  to_target = compose(to_origin, identities.source_to_target);
  for (const auto& [from, to] : identities.retained) to_target.set(from, to);
}

void remove_forged_rows(const state::TenantConfig& tenant, const std::vector<MergeRecord>& records, Head& head) {
  const Lineage lineage = lineage_of(tenant, head.state);
  for (const MergeRecord& each : records) {
    const jobs::State before_commit{tenant.id, each.target_timeline, Lsn(each.target_lsn.bytes() + 1)};
    if (head.contained.contains(each.request_id) && !lineage_has(lineage, lineage_of(tenant, before_commit)[0]))
      head.contained.erase(each.request_id);
  }
}

Lineage lineage_of(const state::TenantConfig& tenant, jobs::State state) {
  Lineage lineage;
  for (const state::Ancestor& each : control::ancestors_of(tenant, state.timeline)) {
    if (state.lsn > each.branch_lsn) lineage.push_back(state);
    state = {tenant.id, each.id, std::min(state.lsn, each.branch_lsn)};
  }
  lineage.push_back(state);
  return lineage;
}

MergeBases find_merge_bases(const state::TenantConfig& tenant, const std::vector<MergeRecord>& stored,
                            std::set<std::string> removed, Head source, Head target) {
  for (Head* head : {&source, &target}) remove_forged_rows(tenant, stored, *head);
  RecordsById records;
  for (MergeRecord record : stored) {
    if (const state::TimelineConfig* snapshot = find_snapshot(tenant, record))
      record.merged = lineage_of(tenant, {tenant.id, snapshot->id, snapshot->start_lsn});
    // A record for another name of the database counts as lost too. Once a merge has passed that on, it stays so.
    for (const std::string& id : record.lost) removed.erase(id);
    records.emplace(std::string(record.request_id), std::move(record));
  }
  const Lineage source_lineage = lineage_of(tenant, source.state), target_lineage = lineage_of(tenant, target.state);
  const Ancestry of_source(records, source_lineage, source.contained),
      of_target(records, target_lineage, target.contained);

  MergeBases bases;
  bases.fork.state = jobs::find_fork(tenant, source.state, target.state).value();
  bases.fork.lineage = lineage_of(tenant, bases.fork.state);
  bases.fork.is_in_source = bases.fork.is_in_target = true;
  std::ranges::set_intersection(source.contained, target.contained,
                                std::inserter(bases.fork.contained, bases.fork.contained.end()));
  struct Candidate {
    Candidate(const RecordsById& records, MergeBase found)
        : base(std::move(found)), ancestry(records, base.lineage, base.contained) {}
    MergeBase base;
    Ancestry ancestry;
  };
  // The fork comes first, because it usually descends from most of the others.
  std::list<Candidate> lowest;
  lowest.emplace_back(records, bases.fork);
  for (const auto& [timeline, in_source] : of_source.reach()) {
    if (!of_target.reach().contains(timeline)) continue;
    const Ancestry::Reach& in_target = of_target.reach().at(timeline);
    const jobs::State state{tenant.id, timeline, std::min(in_source.lsn, in_target.lsn)};
    if (std::ranges::any_of(lowest, [&](const Candidate& each) { return each.ancestry.has(state); })) continue;
    Candidate& added = lowest.emplace_back(records, common_state(timeline, in_source, in_target));
    lowest.remove_if(
        [&](const Candidate& each) { return &each != &added && added.ancestry.has(each.base.lineage[0]); });
    MergeBase& base = added.base;
    base.state =
        retained_name(tenant, state, base.request_id.empty() ? TimelineId() : records[base.request_id].snapshot);
    base.is_in_source = lineage_has(source_lineage, state);
    base.is_in_target = lineage_has(target_lineage, state);
    if (!base.is_in_source) {
      base.to_source = in_source.tip->identities_to_head();
      base.unverified_request_id = in_source.tip->find_unverified_merge();
    }
    if (!base.is_in_target) {
      base.to_target = in_target.tip->identities_to_head();
      if (base.unverified_request_id.empty()) base.unverified_request_id = in_target.tip->find_unverified_merge();
    }
  }
  // Nothing tells what the source of a lost record had, so no base is clear unless both sides have that merge.
  std::set<std::string> source_lost = find_lost_merges(records, removed, source, of_source),
                        target_lost = find_lost_merges(records, removed, target, of_target);
  // A side with the whole source of a partial merge has the lost merges themselves, so those are compared instead.
  for (const auto& [id, record] : records) {
    if (record.origin.empty() || !(of_source.has(record.origin[0]) || of_target.has(record.origin[0]))) continue;
    source_lost.erase(id);
    target_lost.erase(id);
  }
  bases.fork.lost_in_source = sample_difference(source_lost, target_lost);
  std::set<std::string> lost_in_one = sample_difference(target_lost, source_lost);
  lost_in_one.insert_range(bases.fork.lost_in_source);
  for (Candidate& each : lowest) {
    each.base.lost_in_source = bases.fork.lost_in_source;
    std::string& unrecorded = each.base.unrecorded_request_id;
    unrecorded = !lost_in_one.empty()
                     ? find_missing_record(records, *lost_in_one.begin())
                     : find_unrecorded_merge(tenant, records, each.ancestry, target, source, of_source);
    if (unrecorded.empty())
      unrecorded = find_unrecorded_merge(tenant, records, each.ancestry, source, target, of_target);
    bases.lowest.push_back(each.base);
  }
  for (MergeBase& base : bases.lowest) add_partial_effects(records, of_source, of_target, base);
  add_partial_effects(records, of_source, of_target, bases.fork);
  std::ranges::sort(bases.lowest, std::greater(), [](const MergeBase& base) { return base.state.lsn; });
  bases.overlapping_request_id = find_overlapping_merge(records, of_target, of_source);
  if (bases.overlapping_request_id.empty())
    bases.overlapping_request_id = find_overlapping_merge(records, of_source, of_target);
  return bases;
}

std::optional<UnclearBase> find_unclear_base(const MergeBases& bases) {
  if (bases.lowest.size() > 1) {
    std::vector<std::string> names;
    for (const MergeBase& each : bases.lowest)
      names.push_back(each.request_id.empty() ? "their fork" : "the source of " + each.request_id);
    return UnclearBase{fmt::format("the branches have several merge bases: {}", fmt::join(names, ", "))};
  }
  if (!bases.overlapping_request_id.empty()) {
    return UnclearBase{fmt::format("one branch got a part of a third one through {}, and the other may have got the "
                                   "same changes by another way",
                                   bases.overlapping_request_id),
                       "Merge all of that third branch into both first."};
  }
  if (const std::string& id = bases.lowest.at(0).unrecorded_request_id; !id.empty()) {
    UnclearBase unclear{fmt::format(
        "the record of the earlier merge {} is no longer stored, or is for another name of the database", id)};
    unclear.advice += " If a dump of another project has brought that row of helium.merges, delete the row instead.";
    return unclear;
  }
  return std::nullopt;
}

bool is_branch_gone(const state::TenantConfig& tenant, const std::string& branch_id) {
  return std::ranges::none_of(tenant.timelines, [&](const state::TimelineConfig& each) {
    return each.branch.id == branch_id && !each.branch.is_purging;
  });
}

Retention plan_retention(const state::TenantConfig& tenant, std::vector<MergeRecord> records) {
  std::ranges::sort(records, {}, &MergeRecord::merged_at);
  const std::set<TimelineId> retained_history = find_retained_history(tenant);
  // A record matters while its history can reach the target by another way, or if it passes on one that matters or
  // was lost. Targets are told apart by their timelines, because a reset or a restore can take a merge away from a
  // branch.
  std::map<std::string, const MergeRecord*> matters;
  for (const MergeRecord& each : records) {
    const auto is_passed_on = [&](const std::string& id) {
      if (!matters.contains(id)) return false;
      const MergeRecord& earlier = *matters[id];
      return earlier.target_timeline != each.target_timeline &&
             !lineage_has(lineage_of(tenant, {tenant.id, each.target_timeline, Lsn::max()}), earlier.source()[0]);
    };
    if (!is_branch_gone(tenant, each.source_branch_id) || !each.lost.empty() ||
        shares_merged_history(tenant, records, retained_history, each) ||
        std::ranges::any_of(each.contained, is_passed_on) || std::ranges::any_of(each.in_origin, is_passed_on))
      matters[each.request_id] = &each;
  }
  std::map<std::tuple<std::string, std::string, std::string>, std::pair<size_t, size_t>> counts;
  std::set<std::string> passed_on;
  Retention retention;
  for (const MergeRecord& each : records | std::views::reverse) {
    // A merge that may not have committed must not displace one that has.
    auto& [committed, unknown] = counts[{each.source_branch_id, each.target_branch_id, each.database}];
    const size_t position = each.outcome == MergeOutcome::kCommitted ? committed++ : committed + unknown++;
    const bool is_contained = !is_branch_gone(tenant, each.target_branch_id) || passed_on.contains(each.request_id) ||
                              retained_history.contains(each.target_timeline);
    if ((position >= kRecordsPerPair && each.lost.empty()) || !is_contained || !matters.contains(each.request_id)) {
      retention.obsolete_records.push_back(each.request_id);
      continue;
    }
    passed_on.insert(each.contained.begin(), each.contained.end());
    passed_on.insert(each.in_origin.begin(), each.in_origin.end());
    if (position < kSnapshotsPerPair && !is_branch_gone(tenant, each.source_branch_id))
      retention.snapshots.insert(each.snapshot);
  }
  return retention;
}

}  // namespace helium::merges
