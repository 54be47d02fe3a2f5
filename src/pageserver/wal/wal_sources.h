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
  static constexpr std::chrono::milliseconds kMinBackoff{100};
  static constexpr std::chrono::milliseconds kMaxBackoff{5000};
  static constexpr std::chrono::seconds kHintLifetime{120};
  static constexpr std::chrono::seconds kFirstReportPause{2};

  // Records a safekeeper's progress from a broker update. `acknowledged_lsn` is its remote_consistent_lsn.
  void on_progress(const HostPort& address, Lsn commit_lsn, Lsn acknowledged_lsn = Lsn::max());
  // Records that WAL up to `upto` is needed and that this safekeeper has it.
  void on_hint(const HostPort& address, Lsn upto, Clock::time_point now);

  void on_success(const HostPort& address);
  void on_failure(const HostPort& address, Clock::time_point now);

  // Returns the source to stream from if there is WAL after `ingested_lsn`, or nothing if the caller should wait.
  // Readers wait for WAL up to `awaited_lsn`. If that exceeds `ingested_lsn`, a source is tried even without an update,
  // because the broker may be down. The source whose backoff ended earliest is tried first.
  std::optional<HostPort> choose(Lsn ingested_lsn, Clock::time_point now, Lsn awaited_lsn = Lsn()) const;
  // Returns how long to wait for a connection to `address`. The first attempt is short if there are other sources,
  // because a safekeeper that has vanished still seems to have the most WAL.
  std::chrono::seconds connect_timeout(const HostPort& address) const;
  // Returns all sources, the one with the most WAL first.
  std::vector<HostPort> addresses_by_commit_lsn() const;
  Lsn highest_commit_lsn() const;
  // Returns true if a source other than `current` has WAL after `ingested_lsn`, or may have WAL that readers wait for.
  bool others_may_have_more(const HostPort& current, Lsn ingested_lsn, Clock::time_point now,
                            Lsn awaited_lsn = Lsn()) const;
  // Handles a stream from `current` that has stalled at `ingested_lsn`. Returns true if other sources may have more. In
  // that case the LSNs reported for `current` are lowered to `ingested_lsn`, and choose() picks another source.
  bool abandon_if_stalled(const HostPort& current, Lsn ingested_lsn, Clock::time_point now, Lsn awaited_lsn = Lsn());
  // Returns true if a source has WAL after `ingested_lsn`, even if it is in a backoff.
  bool has_wal_after(Lsn ingested_lsn, Clock::time_point now) const;
  // Returns true if there are sources, and none of them knows that WAL up to `lsn` is no longer needed.
  bool is_unacknowledged(Lsn lsn) const;
  // Returns when the next backoff ends, which may change the result of choose() without any update.
  std::optional<Clock::time_point> next_change(Clock::time_point now) const;

  // Returns the safekeeper to notify that WAL up to `uploaded` is no longer needed. Returns nothing once any safekeeper
  // knows that, because they notify each other. Until then it cycles through those that have this WAL, with pauses that
  // double up to 17 minutes.
  std::optional<HostPort> choose_for_report(Lsn uploaded, Clock::time_point now) const;
  // Records an attempt to notify the safekeeper from choose_for_report(), which then returns nothing until a pause has
  // passed.
  void on_report(Clock::time_point now);

 private:
  struct Source {
    Lsn commit_lsn;
    Lsn acknowledged_lsn;
    std::chrono::milliseconds backoff{0};
    Clock::time_point backoff_until{};
    Lsn hinted_lsn;  // 0 if there is no hint.
    Clock::time_point hint_expires_at{};
  };
  std::map<HostPort, Source> sources_;
  unsigned reports_ = 0;  // The number of reports since a safekeeper last confirmed one.
  Clock::time_point next_report_{};
};

}  // namespace helium::pageserver
