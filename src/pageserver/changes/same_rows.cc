#include "pageserver/changes/same_rows.h"

#include <algorithm>

#include "pageserver/changes/transactions.h"

namespace helium::pageserver {
namespace {

struct FollowedRow {
  RowOrigin origin;
  bool is_replaced = false;  // by a merge
  Lsn key_lsn;               // The row has had its key at least since then. It is 0 for the floor.
  // The merges that have written the row since then. It is the row that had the key in the source of each.
  std::vector<const CopiedRows*> merges;
};

class RowsOfState {
 public:
  RowsOfState(const TuplesOfState& side, Lsn floor_lsn, Clock::time_point deadline)
      : side_(side), floor_lsn_(floor_lsn), history_(side.state, floor_lsn, deadline) {
    for (const CopiedRows& merge : side.merges)
      if (merge.lsn > floor_lsn) merges_[merge.xid] = &merge;
    for (TimelineState each = side.state; each.timeline != nullptr; each = inherited_state(each))
      last_lsns_[to_string(each.timeline->id().timeline)] = each.lsn;
  }

  Result<std::optional<FollowedRow>> follow(size_t position) {
    FollowedRow row;
    const auto visit = [&](const TupleCreation& created) {
      const auto merge = merges_.find(created.tuple.xmin);
      const bool is_replaced = merge != merges_.end() && merge->second->replaces_rows;
      row.is_replaced |= is_replaced;
      if (row.key_lsn != Lsn()) return;
      if (merge != merges_.end()) row.merges.push_back(merge->second);
      if (is_replaced || !created.tuple.predecessor || created.tuple.may_have_new_key) row.key_lsn = created.lsn;
    };
    HELIUM_ASSIGN(const std::optional<RowOrigin> origin, history_.follow(side_.tuples[position], visit));
    if (!origin) return std::nullopt;
    row.origin = *origin;
    return row;
  }

  // Returns true if a merge has copied `own` to `other`, or has copied one row to both.
  bool was_copied(const FollowedRow& own, const FollowedRow& other) const {
    return std::ranges::any_of(other.merges, [&](const CopiedRows* merge) {
      const auto last = last_lsns_.find(merge->source_timeline_id);
      if (last != last_lsns_.end() && merge->source_lsn <= last->second &&
          merge->source_lsn >= std::max(own.key_lsn, floor_lsn_))
        return true;
      return std::ranges::any_of(own.merges, [&](const CopiedRows* each) {
        return each->source_timeline_id == merge->source_timeline_id && each->source_lsn == merge->source_lsn;
      });
    });
  }

 private:
  const TuplesOfState& side_;
  const Lsn floor_lsn_;
  TupleHistory history_;
  std::map<uint32_t, const CopiedRows*> merges_;  // by their xid
  std::map<std::string, Lsn> last_lsns_;          // of the timelines in the state's history
};

// Appends to `matches`.
Status match_each_row(const TuplesOfState& a, const TuplesOfState& b, const TimelineState& fork,
                      Clock::time_point deadline, std::vector<RowMatch>& matches) {
  HELIUM_ASSIGN(const PositionVersion position, last_position(fork));
  for (const TimelineState& state : {a.state, b.state}) {
    HELIUM_ASSIGN(const PositionVersion last, last_position(state));
    if (last.value.next_full_xid >= position.value.next_full_xid + kMaxXidsAfterFork) return {};
  }
  // A transaction that was open at the fork may have updated a row before it.
  HELIUM_ASSIGN(const LateTransactions late, find_late_transactions(a.state, b.state, position, deadline));
  std::optional<Lsn> floor_lsn;
  if (late.count > 0) {
    HELIUM_ASSIGN(floor_lsn, last_lsn_before(fork, late.oldest_full_xid));
  }
  RowsOfState of_a(a, floor_lsn.value_or(fork.lsn), deadline), of_b(b, floor_lsn.value_or(fork.lsn), deadline);
  for (size_t i = 0; i < a.tuples.size(); ++i) {
    HELIUM_ASSIGN(const std::optional<FollowedRow> in_a, of_a.follow(i));
    HELIUM_ASSIGN(const std::optional<FollowedRow> in_b, of_b.follow(i));
    if (!in_a || !in_b) {
      matches.push_back(RowMatch::kMissing);
      continue;
    }
    const bool is_inherited =
        in_a->origin == in_b->origin && in_a->origin.lsn <= fork.lsn && !in_a->is_replaced && !in_b->is_replaced;
    matches.push_back(is_inherited || of_a.was_copied(*in_a, *in_b) || of_b.was_copied(*in_b, *in_a)
                          ? RowMatch::kSame
                          : RowMatch::kOther);
  }
  return {};
}

}  // namespace

Result<std::vector<RowMatch>> match_rows(const TuplesOfState& a, const TuplesOfState& b, Clock::time_point deadline) {
  if (a.tuples.size() != b.tuples.size())
    return fail(ErrorCode::kInvalid, "the two states must have equally many tuples");
  for (const TimelineState& state : {a.state, b.state}) HELIUM_TRY(check_readable(state));
  std::vector<RowMatch> matches;
  if (const std::optional<TimelineState> fork = find_fork(a.state, b.state)) {
    const Status matched = match_each_row(a, b, *fork, deadline, matches);
    if (!matched && matched.error().code != ErrorCode::kTimeout && matched.error().code != ErrorCode::kLsnTooOld)
      return fail(matched.error());
  }
  matches.resize(a.tuples.size(), RowMatch::kOther);
  return matches;
}

}  // namespace helium::pageserver
