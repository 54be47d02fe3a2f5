// WalReceiver streams one timeline's committed WAL from a safekeeper into the timeline, and reconnects as needed.
//
// Its thread starts when a broker update shows that there is WAL to fetch, or when poll() finds a reader waiting for
// WAL. The thread exits after kLinger without anything to fetch. It streams from the end of the last ingested record,
// checks the stream's term history (rule 6 in docs/internals/invariants.md), decodes the records and passes them to the
// timeline. It reports to the safekeeper how far the timeline is ingested and persisted. While ingest waits for the
// disk, the receiver stops reading and the safekeeper retains the WAL.
//
// If a source fails, stops responding or lags, the receiver switches to another (wal_sources.h). A stream without WAL
// for a minute ends if no safekeeper has more, so that idle timelines hold no connections. An upload that completes
// while there is no stream is reported over a short connection, until the broker shows that a safekeeper has received
// it.
//
// Timelines without a compute or a waiting reader are called unattended. They share kUnattendedMax threads and
// otherwise wait for a free one. Only half of those threads may be idle, waiting for more WAL or for an ancestor.
//
// Errors are logged once per failed stream, and shown as the timeline's ingest error until WAL arrives again. All
// functions are thread safe. Only stop() and run_paused() block.

#pragma once

#include <functional>
#include <memory>
#include <thread>

#include "common/base/threads/mutex.h"
#include "common/io/net.h"
#include "pageserver/tenant/timeline.h"
#include "pageserver/wal/wal_sources.h"
#include "common/walclient/wal_feed.h"
#include "common/base/accounts/fair_semaphore.h"

namespace helium::pageserver {

class WalReceiver {
 public:
  // A stream fails after this long without a message. Keepalives arrive every second.
  static constexpr std::chrono::seconds kReceiveTimeout{6};
  // How long a stream may stall while other sources may have more WAL.
  static constexpr std::chrono::seconds kStallTimeout{2};
  static constexpr std::chrono::seconds kIdleTimeout{60};
  static constexpr std::chrono::seconds kLinger{2};
  // The polling interval while the ancestor has not reached the branch point.
  static constexpr std::chrono::milliseconds kAncestorPollInterval{50};
  static constexpr int kUnattendedMax = 64;

  explicit WalReceiver(std::shared_ptr<Timeline> timeline);
  ~WalReceiver();  // Calls stop().

  // These forward broker updates and hints to WalSources, and start the thread if there is WAL to fetch.
  void on_progress(const HostPort& safekeeper, Lsn commit_lsn, Lsn acknowledged_lsn = Lsn::max());
  void on_hint(const HostPort& safekeeper, Lsn upto);
  // Starts the thread if it is needed. Call it periodically, because there is no notification when a reader starts to
  // wait or a source's backoff ends.
  void poll();
  // Returns false if poll() has no work until the next update, hint or waiting reader. Each of these calls
  // Timeline::request_maintenance().
  bool needs_polling(Clock::time_point now) const;
  void stop();
  // Ends the current stream, and calls `ingest` while no stream runs, so that it can ingest WAL from another source.
  // Returns its result, or kUnavailable if another such call is running.
  Status run_paused(const std::function<Status()>& ingest);

  // Returns the known safekeepers of this timeline, the one with the most WAL first.
  std::vector<HostPort> known_sources() const;
  Lsn known_commit_lsn() const;  // Returns the highest one that a safekeeper has announced, or 0.

  // Returns the current source, such as "127.0.0.1:5454", or an empty string if there is no stream.
  std::string source() const;
  // Returns true if the receiver would now connect to a safekeeper to report that layers up to `uploaded` are in the
  // object store, because no safekeeper knows that yet.
  bool would_report(Lsn uploaded) const;

 private:
  std::optional<HostPort> choose_for_report_locked(Lsn uploaded) const REQUIRES(mutex_);
  Status report(const HostPort& safekeeper);
  void wake_locked() REQUIRES(mutex_);
  // Updates whether this receiver is unattended, which means that its timeline has no primary and no waiting reader.
  // Returns false if it is unattended and there are more than `unattended_max` such receivers.
  bool within_thread_limit_locked(int unattended_max) REQUIRES(mutex_);
  void set_unattended_locked(bool is_unattended) REQUIRES(mutex_);
  void run();
  // Waits until there is WAL to fetch, and returns its source. Returns nothing when stopping or after a while without
  // WAL, and the thread must then exit.
  std::optional<HostPort> next_source();
  Status stream(const HostPort& source);
  // `turn` is held while the decoder collects a long record.
  Status on_wal(pg::WalStreamDecoder& decoder, const walclient::WalFeed::Wal& wal, FairSemaphore::Slot& turn);

  const std::shared_ptr<Timeline> timeline_;

  mutable Mutex mutex_;
  CondVar changed_;
  WalSources sources_ GUARDED_BY(mutex_);
  bool stopping_ GUARDED_BY(mutex_) = false;
  bool is_paused_ GUARDED_BY(mutex_) = false;
  std::optional<Lsn>
      bad_record_lsn_;  // Where ingest last failed because of the WAL. Only the receiver's thread uses it.
  bool is_streaming_ GUARDED_BY(mutex_) = false;  // True from the choice of a source until its stream has ended.
  std::shared_ptr<walclient::WalFeed> feed_
      GUARDED_BY(mutex_);  // Set while streaming, so that stop() can interrupt the stream.
  std::optional<HostPort> current_ GUARDED_BY(mutex_);
  bool is_unattended_ GUARDED_BY(mutex_) = false;
  std::thread thread_ GUARDED_BY(mutex_);
  bool running_ GUARDED_BY(mutex_) = false;  // If false, thread_ has exited or will exit without taking the lock again.
};

}  // namespace helium::pageserver
