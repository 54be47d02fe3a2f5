// WalReceiver: brings one timeline's WAL from a safekeeper, for ever.
//
// A thread of its own, started with the first news that there is WAL to fetch, or by look() when a reader waits for some;
// it ends when there has been nothing to fetch for kLinger. It streams committed WAL from the end
// of the last record, checks the stream's term history (rule 6), takes records apart and gives them to the timeline,
// and tells the safekeeper how far the timeline is, in memory and on disk. A source that fails, falls silent or lags
// is left for another (wal_sources.h). A stream that brought nothing for a minute ends when nobody has more, so that idle
// timelines cost safekeepers no connections. What is uploaded while there is no stream is reported by a short one, until the
// broker says that a safekeeper has heard it. Timelines that no compute uses and no reader waits for have kUnattendedMax threads
// together; others wait for their turn. Only half of these may be spent on waiting, for more WAL or for an ancestor. Ingest that
// waits for the disk stops reading: the safekeeper keeps the WAL. Errors are logged here, once per failed stream, and shown as
// the timeline's ingest error until WAL flows again. Threads: all functions are safe from any thread and do not block, but
// stop(), which waits for the thread.

#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <thread>

#include "io/net.h"
#include "pageserver/timeline.h"
#include "pageserver/wal_sources.h"
#include "walclient/wal_feed.h"

namespace helium::pageserver {

class WalReceiver {
 public:
  static constexpr std::chrono::seconds kSilence{6};  // keepalives come every second
  static constexpr std::chrono::seconds kStandstill{2};  // while others may have more
  static constexpr std::chrono::seconds kIdle{60};
  static constexpr std::chrono::seconds kLinger{2};
  static constexpr std::chrono::milliseconds kLookAtAncestor{50};  // that must come to the branch point first
  static constexpr int kUnattendedMax = 64;

  explicit WalReceiver(std::shared_ptr<Timeline> timeline);
  ~WalReceiver();  // stops

  void on_progress(const HostPort& safekeeper, Lsn commit_lsn, Lsn heard_lsn = Lsn::max());
  void on_hint(const HostPort& safekeeper, Lsn upto);
  // Now and then: nobody tells when a reader begins to wait, or when a source has rested.
  void look();
  void stop();

  // Safekeepers known for this timeline, the one that has the most WAL first.
  std::vector<HostPort> known_sources() const;
  // "127.0.0.1:5454", or empty when nothing is streamed.
  std::string source() const;
  // No safekeeper has heard that WAL up to there is uploaded, and one could be told now.
  bool would_report(Lsn uploaded) const;

 private:
  std::optional<HostPort> choose_for_report_locked(Lsn uploaded) const;
  Status report(const HostPort& safekeeper);
  void wake_locked();
  // Counts its thread as attended or not. False: it is one of more than `unattended_max`.
  bool fits_locked(int unattended_max);
  void set_unattended_locked(bool is_unattended);
  void run();
  // Waits until there is something to fetch; nothing when stopping, or when nothing has come for a while: then the thread
  // has ended.
  std::optional<HostPort> next_source();
  Status stream(const HostPort& source);
  Status on_wal(pg::WalStreamDecoder& decoder, const walclient::WalFeed::Wal& wal);

  const std::shared_ptr<Timeline> timeline_;

  mutable std::mutex mutex_;
  std::condition_variable changed_;
  WalSources sources_;
  bool stopping_ = false;
  std::shared_ptr<walclient::WalFeed> feed_;  // while streaming, so that stop() can end it
  std::optional<HostPort> current_;
  bool is_unattended_ = false;
  std::thread thread_;
  bool running_ = false;  // else thread_ has ended, or will without taking the lock again
};

}  // namespace helium::pageserver
