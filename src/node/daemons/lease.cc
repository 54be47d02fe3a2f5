#include "node/daemons/lease.h"

#include <algorithm>
#include <functional>

namespace helium::node {

namespace {

constexpr state::NodeRole kGrantingRoles[] = {state::NodeRole::kControl, state::NodeRole::kSafekeeper};
// A relay confirms its routes at least once a second.
constexpr LeaseTime kExcludeFailedAfter{1500};

// Returns the last time at which the grants of most grantors of one role are valid. `unknown` stands for a missing end.
LeaseTime end_of_majorities(const std::set<Grantor>& grantors, const std::map<Grantor, LeaseTime>& known,
                            LeaseTime unknown) {
  LeaseTime latest{0};
  for (const state::NodeRole role : kGrantingRoles) {
    std::vector<LeaseTime> ends;
    for (const Grantor& each : grantors)
      if (each.first == role) ends.push_back(known.contains(each) ? known.at(each) : unknown);
    std::ranges::sort(ends, std::greater());
    if (!ends.empty()) latest = std::max(latest, ends[ends.size() / 2]);
  }
  return latest;
}

}  // namespace

bool needs_lease(const std::vector<state::NodeConfig>& nodes, state::NodeId id) {
  using enum state::NodeRole;
  const auto own = std::ranges::find(nodes, id, &state::NodeConfig::id);
  if (own == nodes.end()) return true;
  return own->has_role(kCompute) && std::ranges::any_of(nodes, [id](const state::NodeConfig& other) {
           return other.id != id && (other.has_role(kCompute) || other.has_role(kControl));
         });
}

bool holds_lease(const std::vector<state::NodeConfig>& nodes, state::NodeId id) {
  using enum state::NodeRole;
  return needs_lease(nodes, id) ||
         (std::ranges::find(nodes, id, &state::NodeConfig::id)->has_role(kProxy) &&
          std::ranges::any_of(nodes, [id](const auto& other) { return other.id != id && other.has_role(kControl); }));
}

std::set<Grantor> lease_grantors(const std::vector<state::NodeConfig>& nodes) {
  std::set<Grantor> grantors;
  for (const state::NodeConfig& each : nodes) {
    for (const state::NodeRole role : kGrantingRoles)
      if (each.has_role(role)) grantors.emplace(role, each.id);
  }
  return grantors;
}

bool LeaseGrants::grant(LeaseTime now) {
  if (state_.second) granted_at_ = now;
  return state_.second;
}

std::optional<LeaseTime> LeaseGrants::time_until_lost(LeaseTime now, uint64_t exclusion) const {
  if (state_ != std::pair(exclusion, false)) return std::nullopt;
  return std::max(granted_at_ + kLeaseLostAfter - now, LeaseTime(0));
}

void Lease::on_grant(Grantor grantor, LeaseTime requested_at) {
  ends_[grantor] = std::max(ends_[grantor], requested_at + kLeaseDuration);
}

LeaseTime Lease::end(const std::set<Grantor>& grantors) const {
  return end_of_majorities(grantors, ends_, LeaseTime(0));
}

void LeaseWatch::on_position(LeaseTime now, uint64_t position, uint64_t head) {
  if (position == head || position != position_) progress_at_ = now;
  position_ = position;
}

LeaseWatch::Action LeaseWatch::decide(LeaseTime now, bool is_excluded, uint64_t head, bool has_failed,
                                      bool is_cut_off) {
  const bool is_overdue = is_cut_off || (has_failed && !position_) ||
                          now - progress_at_ > (has_failed ? kExcludeFailedAfter : kExcludeAfter);
  if (is_excluded && (is_overdue || position_ != head)) return Action::kNone;
  lost_at_.clear();
  ++round_;
  if (is_excluded) return Action::kReadmit;
  return is_overdue ? Action::kExclude : Action::kNone;
}

void LeaseWatch::on_refusal(LeaseTime now, uint64_t round, Grantor grantor, LeaseTime time_until_lost) {
  if (round == round_) lost_at_.try_emplace(grantor, now + time_until_lost);
}

bool LeaseWatch::is_complete(LeaseTime now, uint64_t position, const std::set<Grantor>& grantors) const {
  return (position_ && *position_ >= position) || now >= end_of_majorities(grantors, lost_at_, LeaseTime::max());
}

}  // namespace helium::node
