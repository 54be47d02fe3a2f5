// Pure functions that compute majorities and the quorums of a membership.

#pragma once

#include <algorithm>
#include <cstddef>
#include <functional>
#include <map>
#include <set>
#include <vector>

#include "common/base/lsn.h"
#include "common/base/testing/planted_bugs.h"
#include "common/wire/membership.h"

namespace helium {

// Returns the smallest size at which any two subsets of `members` members overlap.
constexpr size_t majority(size_t members) { return members / 2 + 1; }

// `reached` holds one LSN per member. Returns the highest LSN that at least `quorum` members have reached, or an
// invalid LSN if there are fewer members than that.
inline Lsn quorum_lsn(std::vector<Lsn> reached, size_t quorum) {
  if (quorum == 0 || reached.size() < quorum) return Lsn();
  std::sort(reached.begin(), reached.end(), std::greater<>());
  reached.resize(quorum);
  return reached.back();
}

// Returns whether `ids` contains a majority of `list`.
inline bool has_majority(const std::vector<wire::Member>& list, const std::set<uint64_t>& ids) {
  const auto in = std::ranges::count_if(list, [&](const wire::Member& member) { return ids.contains(member.id); });
  return static_cast<size_t>(in) >= majority(list.size());
}

// Returns whether `ids` contains a majority of the members and, for a joint membership, also a majority of the new
// members. Other ids are ignored.
inline bool is_quorum(const wire::Membership& membership, const std::set<uint64_t>& ids) {
  const bool needs_both_lists = membership.is_joint() && !planted(Bug::kJointIgnoresNewMembers);
  return has_majority(membership.members, ids) && (!needs_both_lists || has_majority(membership.new_members, ids));
}

// Returns whether a safekeeper's log counts toward the quorum when safekeepers compute the commit LSN among themselves,
// without a proposer (docs/internals/invariants.md, rule 7). `term` is the highest term that it has promised, and
// `log_term` is the term at the end of its log. The log does not count if a later term was promised. The log may have
// grown since that promise, because the winner of a later term also sends WAL of older terms. An election in between
// may have seen only the shorter log, so its winner could still overwrite the added WAL.
inline bool counts_without_proposer(uint64_t term, uint64_t log_term) {
  return log_term == term || planted(Bug::kCountsAfterLaterPromise);
}

// Returns the highest LSN that a quorum has reached, or an invalid LSN if `reached` has too few members.
inline Lsn quorum_lsn(const wire::Membership& membership, const std::map<uint64_t, Lsn>& reached) {
  const auto lsn_of_list = [&](const std::vector<wire::Member>& list) {
    std::vector<Lsn> lsns;
    for (const wire::Member& member : list) {
      if (const auto found = reached.find(member.id); found != reached.end()) lsns.push_back(found->second);
    }
    return quorum_lsn(std::move(lsns), majority(list.size()));
  };
  const Lsn old_members_lsn = lsn_of_list(membership.members);
  const bool needs_both_lists = membership.is_joint() && !planted(Bug::kJointIgnoresNewMembers);
  return needs_both_lists ? std::min(old_members_lsn, lsn_of_list(membership.new_members)) : old_members_lsn;
}

}  // namespace helium
