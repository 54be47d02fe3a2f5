#include "pageserver/changes/same_rows.h"

#include <algorithm>
#include <numeric>

#include "pageserver/changes/transactions.h"

namespace helium::pageserver {
namespace {

struct RowVersion {
  Tid tid;
  Lsn lsn;                            // The tuple exists from then on.
  const CopiedRows* merge = nullptr;  // the one that has written it
};

struct FollowedRow {
  RowOrigin origin;
  bool may_be_older = false;         // The origin is in expired history, or a merge has copied it.
  bool is_replaced = false;          // by a merge
  std::vector<RowVersion> versions;  // newest first, back to that replacement
};

class RowsOfState {
 public:
  RowsOfState(const TuplesOfState& side, Lsn floor_lsn, const ShardRequests& shards)
      : side_(side), floor_lsn_(floor_lsn), history_(side.state, floor_lsn, side.columns, shards) {
    for (const CopiedRows& merge : side.merges)
      if (merge.lsn > floor_lsn) merges_[merge.xid] = &merge;
    for (TimelineState each = side.state; each.timeline != nullptr; each = inherited_state(each))
      last_lsns_[to_string(each.timeline->id().timeline)] = each.lsn;
  }

  TupleHistory& history() { return history_; }

  Result<std::optional<FollowedRow>> follow(size_t position) {
    FollowedRow row;
    const auto visit = [&](Tid tid, const TupleCreation& created) {
      const auto found = merges_.find(created.tuple.xmin);
      const CopiedRows* const merge = found == merges_.end() ? nullptr : found->second;
      row.may_be_older = created.has_expired || (merge != nullptr && !created.tuple.predecessor);
      if (!row.is_replaced) row.versions.push_back({tid, created.lsn, merge});
      row.is_replaced |= merge != nullptr && merge->replaces_rows && created.tuple.has_key_lock;
    };
    HELIUM_ASSIGN(const std::optional<RowOrigin> origin, history_.follow(side_.tuples[position], visit));
    if (!origin) return std::nullopt;
    row.origin = *origin;
    if (origin->lsn == Lsn() && !row.is_replaced) row.versions.push_back({origin->tid, floor_lsn_});
    return row;
  }

  // Decides by a merge that has copied `own` to `other`, or has copied one row to both. A merge pairs rows by their
  // key.
  Result<RowMatch> match_copy(const FollowedRow& own, RowsOfState& other_side, const FollowedRow& other) {
    for (const RowVersion& copy : other.versions) {
      const RowVersion* const source = copy.merge == nullptr ? nullptr : version_in_source(own, *copy.merge);
      if (source == nullptr) continue;
      HELIUM_ASSIGN(const bool has_same_key, has_newest_key(own, *source));
      HELIUM_ASSIGN(const bool copy_has_same_key, other_side.has_newest_key(other, copy));
      return has_same_key && copy_has_same_key   ? RowMatch::kSame
             : has_same_key || copy_has_same_key ? RowMatch::kDifferent
                                                 : RowMatch::kUnknown;
    }
    return RowMatch::kUnknown;
  }

 private:
  const RowVersion* version_in_source(const FollowedRow& row, const CopiedRows& merge) const {
    const auto last = last_lsns_.find(merge.source_timeline_id);
    const bool is_in_history = last != last_lsns_.end() && merge.source_lsn <= last->second;
    const auto found = std::ranges::find_if(row.versions, [&](const RowVersion& each) {
      if (is_in_history) return each.lsn <= merge.source_lsn;
      return each.merge != nullptr && each.merge->source_timeline_id == merge.source_timeline_id &&
             each.merge->source_lsn == merge.source_lsn;
    });
    return found == row.versions.end() ? nullptr : &*found;
  }

  Result<bool> has_newest_key(const FollowedRow& row, const RowVersion& version) {
    const RowVersion& newest = row.versions.front();
    if (&version == &newest || !side_.columns.contains(row.origin.rel.relnode)) return &version == &newest;
    HELIUM_ASSIGN(const TupleValues old_tuple, history_.read_tuple(row.origin.rel, version.tid, version.lsn));
    HELIUM_ASSIGN(const TupleValues new_tuple, history_.read_tuple(row.origin.rel, newest.tid, newest.lsn));
    return old_tuple.key && old_tuple.key == new_tuple.key;
  }

  const TuplesOfState& side_;
  const Lsn floor_lsn_;
  TupleHistory history_;
  std::map<uint32_t, const CopiedRows*> merges_;  // by their xid
  std::map<std::string, Lsn> last_lsns_;          // of the timelines in the state's history
};

Result<RowMatch> match_row(RowsOfState& of_a, RowsOfState& of_b, size_t position, Lsn fork_lsn) {
  HELIUM_ASSIGN(const std::optional<FollowedRow> a, of_a.follow(position));
  HELIUM_ASSIGN(const std::optional<FollowedRow> b, of_b.follow(position));
  if (!a || !b) return RowMatch::kMissing;
  const bool is_from_fork = std::min(a->origin.lsn, b->origin.lsn) <= fork_lsn && !a->is_replaced && !b->is_replaced;
  if (is_from_fork && a->origin == b->origin) return RowMatch::kSame;
  HELIUM_ASSIGN(const RowMatch from_a, of_a.match_copy(*a, of_b, *b));
  HELIUM_ASSIGN(const RowMatch from_b, of_b.match_copy(*b, of_a, *a));
  for (const RowMatch match : {RowMatch::kSame, RowMatch::kDifferent})
    if (from_a == match || from_b == match) return match;
  const bool is_certain = is_from_fork && a->origin.rel == b->origin.rel && !a->may_be_older && !b->may_be_older;
  return is_certain ? RowMatch::kDifferent : RowMatch::kUnknown;
}

// Works in rounds, so that one request to a shard has the next reads of all these rows.
Status match_batch(RowsOfState& of_a, RowsOfState& of_b, std::vector<size_t> positions, Lsn fork_lsn,
                   std::vector<RowMatch>& matches) {
  const auto deferred_calls = [&] { return of_a.history().deferred_calls() + of_b.history().deferred_calls(); };
  for (RowsOfState* side : {&of_a, &of_b}) side->history().begin_deferring();
  while (!positions.empty()) {
    for (const size_t position : std::exchange(positions, {})) {
      const uint64_t before = deferred_calls();
      const Result<RowMatch> match = match_row(of_a, of_b, position, fork_lsn);
      if (match)
        matches[position] = *match;
      else if (deferred_calls() != before)
        positions.push_back(position);
      else if (match.error().code == ErrorCode::kLsnTooOld)
        matches[position] = RowMatch::kUnknown;
      else
        return fail(match.error());
    }
    for (RowsOfState* side : {&of_a, &of_b}) HELIUM_TRY(side->history().fetch_deferred());
  }
  return {};
}

// Returns the LSN back to which the rows must be followed, or kLsnTooOld if the history cannot prove anything.
Result<Lsn> find_floor_lsn(const TimelineState& a, const TimelineState& b, const TimelineState& fork,
                           Clock::time_point deadline) {
  HELIUM_ASSIGN(const PositionVersion position, last_position(fork));
  for (const TimelineState& state : {a, b}) {
    HELIUM_ASSIGN(const PositionVersion last, last_position(state));
    if (last.value.next_full_xid >= position.value.next_full_xid + kMaxXidsAfterFork)
      return fail(ErrorCode::kLsnTooOld, "too many transactions have followed the fork");
  }
  // A transaction that was open at the fork may have updated a row before it.
  HELIUM_ASSIGN(const LateTransactions late, find_late_transactions(a, b, position, deadline));
  if (late.count == 0) return fork.lsn;
  HELIUM_ASSIGN(const std::optional<Lsn> floor_lsn, last_lsn_before(fork, late.oldest_full_xid));
  return floor_lsn.value_or(fork.lsn);
}

// Sets the elements of `matches` that it can decide.
Status match_each_row(const TuplesOfState& a, const TuplesOfState& b, const TimelineState& fork,
                      const ShardRequests& shards, std::vector<RowMatch>& matches) {
  const Result<Lsn> floor_lsn = find_floor_lsn(a.state, b.state, fork, shards.deadline);
  if (!floor_lsn && floor_lsn.error().code == ErrorCode::kLsnTooOld) std::ranges::fill(matches, RowMatch::kUnknown);
  if (!floor_lsn) return fail(floor_lsn.error());
  RowsOfState of_a(a, *floor_lsn, shards), of_b(b, *floor_lsn, shards);
  constexpr size_t kRowsPerBatch = 1000;
  for (size_t first = 0; first < matches.size(); first += kRowsPerBatch) {
    std::vector<size_t> positions(std::min(kRowsPerBatch, matches.size() - first));
    std::iota(positions.begin(), positions.end(), first);
    HELIUM_TRY(match_batch(of_a, of_b, std::move(positions), fork.lsn, matches));
  }
  return {};
}

}  // namespace

Result<std::vector<RowMatch>> match_rows(const TuplesOfState& a, const TuplesOfState& b, Clock::time_point deadline,
                                         const CallShard& call_shard) {
  if (a.tuples.size() != b.tuples.size())
    return fail(ErrorCode::kInvalid, "the two states must have equally many tuples");
  for (const TimelineState& state : {a.state, b.state}) HELIUM_TRY(check_readable(state));
  const std::optional<TimelineState> fork = find_fork(a.state, b.state);
  std::vector<RowMatch> matches(a.tuples.size(), fork ? RowMatch::kPending : RowMatch::kUnknown);
  if (!fork) return matches;
  const ShardRequests shards{a.state.timeline->store()->ownership().striping, deadline, call_shard};
  const Status matched = match_each_row(a, b, *fork, shards, matches);
  HELIUM_TRY(shards.check_still_owned(a.state));
  if (!matched && matched.error().code != ErrorCode::kTimeout && matched.error().code != ErrorCode::kLsnTooOld)
    return fail(matched.error());
  return matches;
}

}  // namespace helium::pageserver
