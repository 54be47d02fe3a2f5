#include "node/daemons/lease.h"

#include <algorithm>
#include <functional>

namespace helium::node {

bool needs_lease(const std::vector<state::NodeConfig>& nodes, state::NodeId id) {
  using enum state::NodeRole;
  const auto own = std::ranges::find(nodes, id, &state::NodeConfig::id);
  if (own == nodes.end()) return true;
  return own->has_role(kCompute) && std::ranges::any_of(nodes, [id](const state::NodeConfig& other) {
           return other.id != id && (other.has_role(kCompute) || other.has_role(kControl));
         });
}

void Lease::on_control_grant(LeaseTime requested_at) {
  control_end_ = std::max(control_end_, requested_at + kLeaseDuration);
}

void Lease::on_safekeeper_grant(state::NodeId grantor, LeaseTime requested_at) {
  safekeeper_ends_[grantor] = std::max(safekeeper_ends_[grantor], requested_at + kLeaseDuration);
}

LeaseTime Lease::end(const std::set<state::NodeId>& safekeeper_nodes) const {
  std::vector<LeaseTime> ends;
  for (const auto& [grantor, grant_end] : safekeeper_ends_) {
    if (safekeeper_nodes.contains(grantor)) ends.push_back(grant_end);
  }
  const size_t majority = safekeeper_nodes.size() / 2 + 1;
  if (ends.size() < majority) return control_end_;
  std::ranges::sort(ends, std::greater());
  return std::max(control_end_, ends[majority - 1]);
}

void LeaseWatch::on_position(LeaseTime now, uint64_t position, uint64_t head) {
  if (position == head || position != position_) progress_at_ = now;
  position_ = position;
}

LeaseWatch::Action LeaseWatch::decide(LeaseTime now, bool is_excluded, uint64_t head) {
  const bool is_overdue = now - progress_at_ > kExcludeAfter;
  if (is_excluded && (is_overdue || position_ != head)) return Action::kNone;
  refused_since_.reset();
  if (is_excluded) return Action::kReadmit;
  return is_overdue ? Action::kExclude : Action::kNone;
}

void LeaseWatch::on_refusals(LeaseTime now, size_t refusals, size_t safekeeper_nodes) {
  // Every majority then includes a node that refuses.
  if (!refused_since_ && 2 * refusals >= safekeeper_nodes) refused_since_ = now;
}

bool LeaseWatch::is_complete(LeaseTime now, uint64_t position) const {
  return (position_ && *position_ >= position) || (refused_since_ && now - *refused_since_ >= kLeaseLostAfter);
}

}  // namespace helium::node
