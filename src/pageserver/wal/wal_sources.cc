#include "pageserver/wal/wal_sources.h"

#include <algorithm>
#include <functional>

#include "common/base/threads/backoff.h"

namespace helium::pageserver {

void WalSources::on_progress(const HostPort& address, Lsn commit_lsn, Lsn acknowledged_lsn) {
  Source& source = sources_[address];
  source.commit_lsn = std::max(source.commit_lsn, commit_lsn);
  if (acknowledged_lsn > source.acknowledged_lsn) {
    reports_ = 0;
    next_report_ = {};
  }
  source.acknowledged_lsn = acknowledged_lsn;  // It can decrease when the safekeeper crashes.
}

void WalSources::on_hint(const HostPort& address, Lsn upto, Clock::time_point now) {
  Source& source = sources_[address];
  source.hinted_lsn = std::max(source.hinted_lsn, upto);
  source.hint_expires_at = now + kHintLifetime;
  source.backoff_until = {};  // The hint shows that it is alive, so end its backoff.
}

void WalSources::on_success(const HostPort& address) { sources_[address].backoff = std::chrono::milliseconds(0); }

void WalSources::on_failure(const HostPort& address, Clock::time_point now) {
  Source& source = sources_[address];
  source.backoff = Backoff(kMinBackoff, kMaxBackoff).next(source.backoff);
  source.backoff_until = now + source.backoff;
}

std::optional<HostPort> WalSources::choose(Lsn ingested_lsn, Clock::time_point now, Lsn awaited_lsn) const {
  const HostPort* best = nullptr;
  Lsn best_lsn;
  for (const auto& [address, source] : sources_) {
    if (source.backoff_until > now) continue;
    if (source.hint_expires_at > now && source.hinted_lsn > ingested_lsn) return address;
    if (source.commit_lsn > ingested_lsn && source.commit_lsn > best_lsn) {
      best = &address;
      best_lsn = source.commit_lsn;
    }
  }
  if (best) return *best;
  if (awaited_lsn <= ingested_lsn) return std::nullopt;
  const Source* longest_idle = nullptr;
  for (const auto& [address, source] : sources_) {
    if (source.backoff_until > now || (longest_idle && longest_idle->backoff_until <= source.backoff_until)) continue;
    best = &address;
    longest_idle = &source;
  }
  return best ? std::optional(*best) : std::nullopt;
}

std::chrono::seconds WalSources::connect_timeout(const HostPort& address) const {
  const auto source = sources_.find(address);
  const bool has_failed = source != sources_.end() && source->second.backoff.count() > 0;
  return std::chrono::seconds(sources_.size() > 1 && !has_failed ? 1 : 3);
}

std::vector<HostPort> WalSources::addresses_by_commit_lsn() const {
  std::vector<HostPort> addresses;
  for (const auto& [address, source] : sources_) addresses.push_back(address);
  std::ranges::stable_sort(addresses, std::greater(),
                           [&](const HostPort& address) { return sources_.at(address).commit_lsn; });
  return addresses;
}

Lsn WalSources::highest_commit_lsn() const {
  Lsn highest;
  for (const auto& [address, source] : sources_) highest = std::max(highest, source.commit_lsn);
  return highest;
}

bool WalSources::others_may_have_more(const HostPort& current, Lsn ingested_lsn, Clock::time_point now,
                                      Lsn awaited_lsn) const {
  return std::ranges::any_of(sources_, [&](const auto& entry) {
    const auto& [address, source] = entry;
    if (address == current || source.backoff_until > now) return false;
    return source.commit_lsn > ingested_lsn || (source.hint_expires_at > now && source.hinted_lsn > ingested_lsn) ||
           awaited_lsn > ingested_lsn;
  });
}

bool WalSources::abandon_if_stalled(const HostPort& current, Lsn ingested_lsn, Clock::time_point now, Lsn awaited_lsn) {
  if (!others_may_have_more(current, ingested_lsn, now, awaited_lsn)) return false;
  Source& source = sources_[current];
  source.commit_lsn = std::min(source.commit_lsn, ingested_lsn);
  source.hinted_lsn = std::min(source.hinted_lsn, ingested_lsn);
  source.backoff_until = now + kMinBackoff;
  return true;
}

bool WalSources::has_wal_after(Lsn ingested_lsn, Clock::time_point now) const {
  return std::ranges::any_of(sources_, [&](const auto& entry) {
    const Source& source = entry.second;
    return source.commit_lsn > ingested_lsn || (source.hint_expires_at > now && source.hinted_lsn > ingested_lsn);
  });
}

bool WalSources::is_unacknowledged(Lsn lsn) const {
  return !sources_.empty() &&
         std::ranges::all_of(sources_, [&](const auto& entry) { return entry.second.acknowledged_lsn < lsn; });
}

std::optional<Clock::time_point> WalSources::next_change(Clock::time_point now) const {
  std::optional<Clock::time_point> next;
  for (const auto& [address, source] : sources_)
    if (source.backoff_until > now && (!next || source.backoff_until < *next)) next = source.backoff_until;
  return next;
}

std::optional<HostPort> WalSources::choose_for_report(Lsn uploaded, Clock::time_point now) const {
  if (now < next_report_) return std::nullopt;
  std::vector<const HostPort*> candidates;
  for (const auto& [address, source] : sources_) {
    if (source.acknowledged_lsn >= uploaded) return std::nullopt;
    if (source.commit_lsn >= uploaded) candidates.push_back(&address);
  }
  return candidates.empty() ? std::nullopt : std::optional(*candidates[reports_ % candidates.size()]);
}

void WalSources::on_report(Clock::time_point now) {
  next_report_ = now + Backoff(kFirstReportPause, 512 * kFirstReportPause).at(reports_++);
}

}  // namespace helium::pageserver
