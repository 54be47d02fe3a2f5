#include "pageserver/changes/same_rows.h"

#include <algorithm>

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
  RowsOfState(const TuplesOfState& side, Lsn floor_lsn, Clock::time_point deadline)
      : side_(side), floor_lsn_(floor_lsn), history_(side.state, floor_lsn, deadline) {
    for (const CopiedRows& merge : side.merges)
      if (merge.lsn > floor_lsn) merges_[merge.xid] = &merge;
    for (TimelineState each = side.state; each.timeline != nullptr; each = inherited_state(each))
      last_lsns_[to_string(each.timeline->id().timeline)] = each.lsn;
  }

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
  Result<RowMatch> match_copy(const FollowedRow& own, const RowsOfState& other_side, const FollowedRow& other) const {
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

  Result<bool> has_newest_key(const FollowedRow& row, const RowVersion& version) const {
    const RowVersion& newest = row.versions.front();
    const auto columns = side_.columns.find(row.origin.rel.relnode);
    if (&version == &newest || columns == side_.columns.end()) return &version == &newest;
    HELIUM_ASSIGN(const Bytes old_page, history_.read_page(row.origin.rel, version.tid.block, version.lsn));
    HELIUM_ASSIGN(const Bytes new_page, history_.read_page(row.origin.rel, newest.tid.block, newest.lsn));
    const std::optional<Bytes> key = key_of_tuple(old_page, version.tid.offset, columns->second);
    return key && key == key_of_tuple(new_page, newest.tid.offset, columns->second);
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
    HELIUM_ASSIGN(const RowMatch match, match_row(of_a, of_b, i, fork.lsn));
    matches.push_back(match);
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
  matches.resize(a.tuples.size(), RowMatch::kUnknown);
  return matches;
}

}  // namespace helium::pageserver
