#include "safekeeper/timeline/activity_table.h"

#include <algorithm>

namespace helium::safekeeper {

void ActivityTable::add(const TenantTimelineId& id, TimePoint now) {
  const MutexLock lock(mutex_);
  make_busy(id, entries_[id], now);
}

void ActivityTable::remove(const TenantTimelineId& id) {
  const MutexLock lock(mutex_);
  entries_.erase(id);
  to_visit_.erase(id);
  log_last_visit(id);
}

void ActivityTable::log_last_visit(const TenantTimelineId& id) {
  ++position_;
  last_visits_.push_back(id);
  if (last_visits_.size() > kRetainedChanges) last_visits_.pop_front();
}

ActivityTable::Changes ActivityTable::changes_since(std::optional<uint64_t> position) const {
  const MutexLock lock(mutex_);
  if (!position || *position > position_ || position_ - *position > last_visits_.size()) return {position_};
  Changes changes{position_, to_visit_};
  changes.ids->insert(last_visits_.end() - static_cast<ptrdiff_t>(position_ - *position), last_visits_.end());
  return changes;
}

void ActivityTable::make_busy(const TenantTimelineId& id, Entry& entry, TimePoint now) {
  entry.changed_at = std::max(entry.changed_at, now);
  entry.is_busy = true;
  to_visit_.insert(id);
}

void ActivityTable::on_change(const TenantTimelineId& id, TimePoint now) {
  const MutexLock lock(mutex_);
  if (const auto found = entries_.find(id); found != entries_.end()) make_busy(id, found->second, now);
}

void ActivityTable::on_peer_report(const broker::TimelineProgress& report, TimePoint now) {
  const Positions positions{report.generation, report.filling,    report.term,       report.log_term,
                            report.flush_lsn,  report.commit_lsn, report.backup_lsn, report.remote_consistent_lsn};
  const MutexLock lock(mutex_);
  const auto found = entries_.find(report.id);
  if (found == entries_.end()) return;
  Positions& known = found->second.peers[report.safekeeper_id];
  if (known == positions) return;
  known = positions;
  make_busy(report.id, found->second, now);
}

void ActivityTable::visit_all_again() {
  const MutexLock lock(mutex_);
  for (const auto& [id, entry] : entries_) to_visit_.insert(id);
}

bool ActivityTable::members_agree(const Entry& entry, const TimelineView& view) const {
  const Positions own{view.membership.generation,
                      view.filling,
                      view.term,
                      view.log_term,
                      view.flush_lsn,
                      view.commit_lsn,
                      view.backup_lsn,
                      view.remote_consistent_lsn};
  return std::ranges::all_of(wire::all_members(view.membership), [&](const wire::Member& member) {
    const auto peer = entry.peers.find(member.id);
    return member.id == safekeeper_id_ || (peer != entry.peers.end() && peer->second == own);
  });
}

bool ActivityTable::on_visit(const TenantTimelineId& id, const Visit& visit) {
  const TimelineView& view = visit.view;
  const MutexLock lock(mutex_);
  const auto found = entries_.find(id);
  if (found == entries_.end()) return false;
  Entry& entry = found->second;
  entry.is_busy = visit.has_writers || visit.began_at - entry.changed_at < kQuietAfter ||
                  view.commit_lsn != view.flush_lsn || !members_agree(entry, view);
  const bool pageserver_needs_wal = view.commit_lsn > std::max(view.start_lsn, view.remote_consistent_lsn);
  const bool has_pending_work =
      view.residency != Residency::kEvicted || visit.has_unsaved_state || pageserver_needs_wal;
  if (entry.is_busy || has_pending_work || to_visit_.erase(id) == 0) return false;
  log_last_visit(id);
  return true;
}

bool ActivityTable::is_busy(const TenantTimelineId& id) const {
  const MutexLock lock(mutex_);
  const auto found = entries_.find(id);
  return found != entries_.end() && found->second.is_busy;
}

ActivityTable::Snapshot ActivityTable::snapshot() const {
  const MutexLock lock(mutex_);
  return {{to_visit_.begin(), to_visit_.end()}, entries_.size() - to_visit_.size()};
}

std::optional<TenantTimelineId> ActivityTable::next_in_rotation() {
  const MutexLock lock(mutex_);
  if (entries_.empty()) return std::nullopt;
  const auto next = entries_.upper_bound(last_in_rotation_);
  return last_in_rotation_ = (next == entries_.end() ? entries_.begin() : next)->first;
}

}  // namespace helium::safekeeper
