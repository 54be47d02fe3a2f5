#include "pageserver/wal/wal_sources.h"

#include <algorithm>
#include <functional>

#include "common/base/threads/backoff.h"

namespace helium::pageserver {

void WalSources::on_progress(const HostPort& address, Lsn commit_lsn, Lsn heard_lsn) {
  Source& source = sources_[address];
  source.commit_lsn = std::max(source.commit_lsn, commit_lsn);
  if (heard_lsn > source.heard_lsn) {
    reports_ = 0;
    next_report_ = {};
  }
  source.heard_lsn = heard_lsn;  // It can decrease when the safekeeper crashes.
}

void WalSources::on_hint(const HostPort& address, Lsn upto, Clock::time_point now) {
  Source& source = sources_[address];
  source.hinted_lsn = std::max(source.hinted_lsn, upto);
  source.hint_ends = now + kHintLife;
  source.resting_until = {};  // The hint shows that it is alive, so end its backoff.
}

void WalSources::on_success(const HostPort& address) { sources_[address].rest = std::chrono::milliseconds(0); }

void WalSources::on_failure(const HostPort& address, Clock::time_point now) {
  Source& source = sources_[address];
  source.rest = Backoff(kFirstRest, kLongestRest).next(source.rest);
  source.resting_until = now + source.rest;
}

std::optional<HostPort> WalSources::choose(Lsn have, Clock::time_point now, Lsn wanted) const {
  const HostPort* best = nullptr;
  Lsn best_lsn;
  for (const auto& [address, source] : sources_) {
    if (source.resting_until > now) continue;
    if (source.hint_ends > now && source.hinted_lsn > have) return address;
    if (source.commit_lsn > have && source.commit_lsn > best_lsn) {
      best = &address;
      best_lsn = source.commit_lsn;
    }
  }
  if (best) return *best;
  if (wanted <= have) return std::nullopt;
  const Source* rested = nullptr;
  for (const auto& [address, source] : sources_) {
    if (source.resting_until > now || (rested && rested->resting_until <= source.resting_until)) continue;
    best = &address;
    rested = &source;
  }
  return best ? std::optional(*best) : std::nullopt;
}

std::vector<HostPort> WalSources::known() const {
  std::vector<HostPort> addresses;
  for (const auto& [address, source] : sources_) addresses.push_back(address);
  std::ranges::stable_sort(addresses, std::greater(),
                           [&](const HostPort& address) { return sources_.at(address).commit_lsn; });
  return addresses;
}

bool WalSources::others_may_have_more(const HostPort& current, Lsn have, Clock::time_point now, Lsn wanted) const {
  return std::ranges::any_of(sources_, [&](const auto& known) {
    const auto& [address, source] = known;
    if (address == current || source.resting_until > now) return false;
    return source.commit_lsn > have || (source.hint_ends > now && source.hinted_lsn > have) || wanted > have;
  });
}

bool WalSources::give_up(const HostPort& current, Lsn have, Clock::time_point now, Lsn wanted) {
  if (!others_may_have_more(current, have, now, wanted)) return false;
  Source& source = sources_[current];
  source.commit_lsn = std::min(source.commit_lsn, have);
  source.hinted_lsn = std::min(source.hinted_lsn, have);
  source.resting_until = now + kFirstRest;
  return true;
}

std::optional<Clock::time_point> WalSources::next_change(Clock::time_point now) const {
  std::optional<Clock::time_point> next;
  for (const auto& [address, source] : sources_)
    if (source.resting_until > now && (!next || source.resting_until < *next)) next = source.resting_until;
  return next;
}

std::optional<HostPort> WalSources::choose_for_report(Lsn uploaded, Clock::time_point now) const {
  if (now < next_report_) return std::nullopt;
  std::vector<const HostPort*> able;
  for (const auto& [address, source] : sources_) {
    if (source.heard_lsn >= uploaded) return std::nullopt;
    if (source.commit_lsn >= uploaded) able.push_back(&address);
  }
  return able.empty() ? std::nullopt : std::optional(*able[reports_ % able.size()]);
}

void WalSources::on_report(Clock::time_point now) {
  next_report_ = now + Backoff(kFirstReportPause, 512 * kFirstReportPause).at(reports_++);
}

}  // namespace helium::pageserver
