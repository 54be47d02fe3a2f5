#include "control/merges/merge_base.h"

#include <algorithm>
#include <map>
#include <tuple>

namespace helium::merges {
namespace {

bool is_newer(const MergeRecord& a, const MergeRecord& b) {
  return std::tie(a.generation, a.merged_at) > std::tie(b.generation, b.merged_at);
}

// Returns the last state of the history of `state` that the merge has taken, if it comes after `fork`. This is an
// earlier state than the merge's source if the source branch was restored since.
std::optional<jobs::State> merged_part(const state::TenantConfig& tenant, const MergeRecord& record,
                                       const jobs::State& state, const jobs::State& fork) {
  const state::TimelineConfig* snapshot = tenant.find_timeline(record.snapshot);
  const jobs::State merged = snapshot != nullptr && !snapshot->branch.is_purging
                                 ? jobs::State{tenant.id, snapshot->id, snapshot->start_lsn}
                                 : record.source;
  const std::optional<jobs::State> shared = jobs::find_fork(tenant, merged, state);
  return shared && shared->lsn > fork.lsn ? shared : std::nullopt;
}

struct BaseCandidate {
  const MergeRecord* record;
  jobs::State state;
};

// Returns the latest state of the history of `state` that one of the merges `contained` has taken.
std::optional<BaseCandidate> latest_merged_part(const state::TenantConfig& tenant,
                                                const std::vector<MergeRecord>& records,
                                                const std::set<std::string>& contained, const jobs::State& state,
                                                const jobs::State& fork) {
  std::optional<BaseCandidate> latest;
  for (const MergeRecord& record : records) {
    if (!contained.contains(record.request_id)) continue;
    const std::optional<jobs::State> part = merged_part(tenant, record, state, fork);
    if (part && (!latest || part->lsn > latest->state.lsn ||
                 (part->lsn == latest->state.lsn && is_newer(record, *latest->record))))
      latest = BaseCandidate{&record, *part};
  }
  return latest;
}

}  // namespace

std::vector<MergeRecord> merges_of_history(const state::TenantConfig& tenant, const std::vector<MergeRecord>& records,
                                           const jobs::State& state, const jobs::State& fork) {
  std::vector<MergeRecord> found = records;
  std::erase_if(found, [&](const MergeRecord& each) { return !merged_part(tenant, each, state, fork); });
  return found;
}

MergeBase choose_merge_base(const state::TenantConfig& tenant, const std::vector<MergeRecord>& records,
                            const jobs::State& source, const std::set<std::string>& in_source,
                            const jobs::State& target, const std::set<std::string>& in_target,
                            const jobs::State& fork) {
  const std::optional<BaseCandidate> of_source = latest_merged_part(tenant, records, in_target, source, fork);
  const std::optional<BaseCandidate> of_target = latest_merged_part(tenant, records, in_source, target, fork);
  if (of_target && (!of_source || is_newer(*of_target->record, *of_source->record)))
    return {of_target->state, of_target->record->request_id, true};
  return of_source ? MergeBase{of_source->state, of_source->record->request_id} : MergeBase{fork};
}

bool is_branch_gone(const state::TenantConfig& tenant, const std::string& branch_id) {
  return std::ranges::none_of(tenant.timelines, [&](const state::TimelineConfig& each) {
    return each.branch.id == branch_id && !each.branch.is_purging;
  });
}

Retention plan_retention(const state::TenantConfig& tenant, std::vector<MergeRecord> records) {
  std::ranges::sort(records, is_newer);
  std::map<std::tuple<std::string, std::string, std::string>, size_t> counts;
  Retention retention;
  for (const MergeRecord& each : records) {
    const size_t position = counts[{each.source_branch_id, each.target_branch_id, each.database}]++;
    if (position >= kRecordsPerPair || is_branch_gone(tenant, each.source_branch_id) ||
        is_branch_gone(tenant, each.target_branch_id))
      retention.obsolete_records.push_back(each.request_id);
    else if (position < kSnapshotsPerPair)
      retention.snapshots.insert(each.snapshot);
  }
  return retention;
}

}  // namespace helium::merges
