// WalSources chooses the safekeeper from which a timeline's WAL is streamed. It does no I/O, and decides from broker
// updates and hints.
//
// A hint, such as the safekeeper that a starting compute names, is preferred as long as it does not fail. Otherwise the
// safekeeper with the most committed WAL is chosen. The current source is kept as long as it delivers WAL. After a
// failure, a source is skipped for a backoff time that doubles from 100 ms to 5 s. Not thread safe.

#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <vector>

#include "common/base/lsn.h"
#include "common/io/net.h"
#include "pageserver/read/lsn_waiters.h"

namespace helium::pageserver {

class WalSources {
 public:
  static constexpr std::chrono::milliseconds kFirstRest{100};
  static constexpr std::chrono::milliseconds kLongestRest{5000};
  static constexpr std::chrono::seconds kHintLife{120};
  static constexpr std::chrono::seconds kFirstReportPause{2};

  // Records a safekeeper's progress from a broker update. `heard_lsn` is its remote_consistent_lsn.
  void on_progress(const HostPort& address, Lsn commit_lsn, Lsn heard_lsn = Lsn::max());
  // Records that WAL up to `upto` is needed and that this safekeeper has it.
  void on_hint(const HostPort& address, Lsn upto, Clock::time_point now);

  void on_success(const HostPort& address);
  void on_failure(const HostPort& address, Clock::time_point now);

  // Returns the source to stream from if there is WAL after `have`, or nothing if the caller should wait. Readers wait
  // for WAL up to `wanted`. If that exceeds `have`, a source is tried even without an update, because the broker may be
  // down. The source whose backoff ended earliest is tried first.
  std::optional<HostPort> choose(Lsn have, Clock::time_point now, Lsn wanted = Lsn()) const;
  // Returns all sources, the one with the most WAL first.
  std::vector<HostPort> known() const;
  // Returns true if a source other than `current` has WAL after `have`, or may have WAL that readers wait for.
  bool others_may_have_more(const HostPort& current, Lsn have, Clock::time_point now, Lsn wanted = Lsn()) const;
  // Handles a stream from `current` that has stalled at `have`. Returns true if other sources may have more. In that
  // case the positions reported for `current` are lowered to `have`, and choose() picks another source.
  bool give_up(const HostPort& current, Lsn have, Clock::time_point now, Lsn wanted = Lsn());
  // Returns when the next backoff ends, which may change the result of choose() without any update.
  std::optional<Clock::time_point> next_change(Clock::time_point now) const;

  // Returns the safekeeper to notify that WAL up to `uploaded` is no longer needed. Returns nothing once any safekeeper
  // knows that, because they notify each other. Until then it cycles through those that have this WAL, with pauses that
  // double up to 17 minutes.
  std::optional<HostPort> choose_for_report(Lsn uploaded, Clock::time_point now) const;
  // Records that a report was attempted, which starts the next pause.
  void on_report(Clock::time_point now);

 private:
  struct Source {
    Lsn commit_lsn;
    Lsn heard_lsn;
    std::chrono::milliseconds rest{0};
    Clock::time_point resting_until{};
    Lsn hinted_lsn;  // 0 if there is no hint.
    Clock::time_point hint_ends{};
  };
  std::map<HostPort, Source> sources_;
  unsigned reports_ = 0;  // The number of reports since a safekeeper last confirmed one.
  Clock::time_point next_report_{};
};

}  // namespace helium::pageserver
