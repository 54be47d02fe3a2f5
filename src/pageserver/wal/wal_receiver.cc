#include "pageserver/wal/wal_receiver.h"

#include <algorithm>
#include <utility>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "pageserver/layer/compaction/background.h"
#include "pageserver/format.h"
#include "pageserver/ingest/ingest_turns.h"

namespace helium::pageserver {

using walclient::WalFeed;

namespace {
std::atomic<int> unattended_receivers{0};
}

WalReceiver::WalReceiver(std::shared_ptr<Timeline> timeline) : timeline_(std::move(timeline)) {}

WalReceiver::~WalReceiver() { stop(); }

void WalReceiver::on_progress(const HostPort& safekeeper, Lsn commit_lsn, Lsn acknowledged_lsn) {
  MutexLock lock(mutex_);
  sources_.on_progress(safekeeper, commit_lsn, acknowledged_lsn);
  wake_locked();
  timeline_->request_maintenance();
}

void WalReceiver::on_hint(const HostPort& safekeeper, Lsn upto) {
  MutexLock lock(mutex_);
  sources_.on_hint(safekeeper, upto, Clock::now());
  wake_locked();
  timeline_->request_maintenance();
}

void WalReceiver::poll() {
  MutexLock lock(mutex_);
  if (running_) return;
  if (thread_.joinable()) thread_.join();  // This frees the thread's stack.
  wake_locked();
}

bool WalReceiver::needs_polling(Clock::time_point now) const {
  MutexLock lock(mutex_);
  const Lsn ingested_lsn = timeline_->last_record_lsn();
  return thread_.joinable() || sources_.has_wal_after(ingested_lsn, now) ||
         (ingested_lsn > timeline_->start_lsn() && sources_.is_unacknowledged(ingested_lsn));
}

void WalReceiver::set_unattended_locked(bool is_unattended) {
  unattended_receivers += is_unattended - std::exchange(is_unattended_, is_unattended);
}

bool WalReceiver::within_thread_limit_locked(int unattended_max) {
  set_unattended_locked(!timeline_->fence().has_primary() &&
                        timeline_->max_awaited_lsn() <= timeline_->last_record_lsn());
  return !is_unattended_ || unattended_receivers <= unattended_max;
}

void WalReceiver::wake_locked() {
  if (stopping_) return;
  if (!running_ && (sources_.choose(timeline_->last_record_lsn(), Clock::now(), timeline_->max_awaited_lsn()) ||
                    choose_for_report_locked(timeline_->remote_consistent_lsn()))) {
    const bool has_slot = within_thread_limit_locked(kUnattendedMax / 2) ||
                          (within_thread_limit_locked(kUnattendedMax) && timeline_->has_inherited_data());
    // Too many receivers without a primary or a waiting reader have a thread already. The next poll() tries again.
    if (!has_slot) return set_unattended_locked(false);
    if (thread_.joinable()) thread_.join();
    auto thread = start_thread([this] { run(); });
    if (!thread) {
      set_unattended_locked(false);
      return timeline_->set_ingest_error(thread.error().message);
    }
    thread_ = std::move(*thread);
    running_ = true;
  }
  changed_.notify_all();
}

void WalReceiver::stop() {
  std::thread thread;
  {
    MutexLock lock(mutex_);
    stopping_ = true;
    if (feed_) feed_->stop();
    changed_.notify_all();
    thread.swap(thread_);
  }
  if (thread.joinable()) thread.join();
  MutexLock lock(mutex_);
  set_unattended_locked(false);
}

Status WalReceiver::run_paused(const std::function<Status()>& ingest) {
  MutexLock lock(mutex_);
  if (std::exchange(is_paused_, true))
    return fail(ErrorCode::kUnavailable, "another request is ingesting the timeline's stored WAL", "Try again later.");
  if (feed_) feed_->stop();
  changed_.wait(lock, [&]() REQUIRES(mutex_) { return !is_streaming_; });
  lock.unlock();
  const Status status = ingest();
  lock.lock();
  is_paused_ = false;
  changed_.notify_all();
  return status;
}

std::vector<HostPort> WalReceiver::known_sources() const {
  MutexLock lock(mutex_);
  return sources_.addresses_by_commit_lsn();
}

Lsn WalReceiver::known_commit_lsn() const {
  MutexLock lock(mutex_);
  return sources_.highest_commit_lsn();
}

std::string WalReceiver::source() const {
  MutexLock lock(mutex_);
  return current_ ? to_string(*current_) : "";
}

bool WalReceiver::would_report(Lsn uploaded) const {
  MutexLock lock(mutex_);
  return choose_for_report_locked(uploaded).has_value();
}

std::optional<HostPort> WalReceiver::choose_for_report_locked(Lsn uploaded) const {
  return uploaded > timeline_->start_lsn() ? sources_.choose_for_report(uploaded, Clock::now()) : std::nullopt;
}

Status WalReceiver::report(const HostPort& safekeeper) {
  const Lsn ingested_lsn = timeline_->last_record_lsn();
  HELIUM_ASSIGN(const auto feed, WalFeed::connect(safekeeper, timeline_->id(), ingested_lsn, std::chrono::seconds(1)));
  HELIUM_TRY(feed->feedback(ingested_lsn, timeline_->remote_consistent_lsn()));
  // Read the term history and the keepalive, because closing with unread data would reset the connection.
  for (int i = 0; i < 2; ++i) HELIUM_TRY(feed->next(std::chrono::milliseconds(200)));
  return {};
}

std::optional<HostPort> WalReceiver::next_source() {
  const auto until = Clock::now() + kLinger;
  while (true) {
    // This walks the ancestor chain, so call it without the lock that broker updates need.
    const bool is_ancestor_ready = timeline_->has_inherited_data();
    MutexLock lock(mutex_);
    if (stopping_) return std::nullopt;
    const auto now = Clock::now();
    const auto exit_thread = [&]() REQUIRES(mutex_) {
      running_ = false;
      set_unattended_locked(false);
      return std::nullopt;
    };
    const bool may_wait = within_thread_limit_locked(kUnattendedMax / 2);
    // Ingest no WAL before the ancestor reaches the branch point (rule 22 in docs/internals/invariants.md).
    if (!is_ancestor_ready || is_paused_) {
      if (!may_wait) return exit_thread();
      changed_.wait_for(lock, kAncestorPollInterval);
      continue;
    }
    if (auto source = sources_.choose(timeline_->last_record_lsn(), now, timeline_->max_awaited_lsn())) {
      is_streaming_ = true;
      return source;
    }
    if (const auto safekeeper = choose_for_report_locked(timeline_->remote_consistent_lsn())) {
      sources_.on_report(now);
      lock.unlock();
      (void)report(*safekeeper);  // A later broker update shows whether the report arrived.
      continue;
    }
    if (now >= until || !may_wait) return exit_thread();
    // Wait only briefly, because there is no notification when a reader starts to wait.
    changed_.wait_until(lock,
                        std::min({sources_.next_change(now).value_or(until), now + std::chrono::seconds(1), until}));
  }
}

void WalReceiver::run() {
  layer::enter_background_mode();
  const AccountScope scope(timeline_->store()->account());
  std::string last_error;
  while (auto source = next_source()) {
    auto status = stream(*source);
    MutexLock lock(mutex_);
    feed_.reset();
    current_.reset();
    is_streaming_ = false;
    if (is_paused_) changed_.notify_all();
    if (stopping_) return;
    if (status || is_paused_) continue;  // The stream was idle or interrupted, or was left for a better source.
    sources_.on_failure(*source, Clock::now());
    const Error error = std::move(status).error();
    timeline_->set_ingest_error("from " + to_string(*source) + ": " + error.full_text());
    if (error.message == last_error) continue;  // This error is already logged.
    last_error = error.message;
    const bool is_damage = error.code == ErrorCode::kCorrupt || error.code == ErrorCode::kRedo;
    log::write(is_damage ? log::Level::kError : log::Level::kInfo, "WAL stream ended",
               {{"timeline", to_string(timeline_->id())},
                {"safekeeper", to_string(*source)},
                {"lsn", timeline_->last_record_lsn()},
                {"error", error}});
  }
}

Status WalReceiver::stream(const HostPort& source) {
  HELIUM_ASSIGN(const Lsn start, timeline_->start_ingest());
  Timeout timeout{};
  {
    const MutexLock lock(mutex_);
    timeout = sources_.connect_timeout(source);
  }
  HELIUM_ASSIGN(std::unique_ptr<WalFeed> connected, WalFeed::connect(source, timeline_->id(), start, timeout));
  std::shared_ptr<WalFeed> feed(std::move(connected));
  {
    MutexLock lock(mutex_);
    if (stopping_ || is_paused_) return fail(ErrorCode::kCanceled, "the WAL receiver is stopping");
    feed_ = feed;
    current_ = source;
  }
  log::info("WAL stream started",
            {{"timeline", to_string(timeline_->id())}, {"safekeeper", to_string(source)}, {"lsn", start}});

  FairSemaphore::Slot turn;
  pg::WalStreamDecoder decoder(start, timeline_->pg_version(), pg::LongRecords::kShortened);
  std::optional<TermHistory> announced;  // The term history that this safekeeper announced.
  bool history_agrees = false;
  bool healthy = false;
  auto last_event = Clock::now();
  auto last_wal = last_event;
  auto caught_up_at = last_event;    // The last time at which WAL arrived or no other source seemed to have more.
  Clock::time_point last_feedback;   // Starts in the past, so that even a short stream sends feedback.
  Clock::time_point batching_until;  // Until this time, the safekeeper delays further commits to batch them.
  while (true) {
    if (Clock::now() < batching_until && feed->would_block() &&
        timeline_->wait_for_demand(std::exchange(batching_until, {})))
      HELIUM_TRY(
          feed->feedback(timeline_->last_record_lsn(), timeline_->remote_consistent_lsn(), WalFeed::Hurry::kYes));
    auto event = feed->next(std::chrono::milliseconds(500));
    const auto now = Clock::now();
    if (!event && event.error().code != ErrorCode::kTimeout) return fail(std::move(event).error());
    if (event) {
      last_event = now;
      if (const auto* history = std::get_if<WalFeed::History>(&*event)) {
        // The safekeeper's commit_lsn arrives only with the next message, so treat none of its WAL as committed yet.
        announced = history->entries;
        HELIUM_ASSIGN(history_agrees, timeline_->announce_history(*announced, Lsn()));
      } else if (const auto* keepalive = std::get_if<WalFeed::Keepalive>(&*event)) {
        if (announced && !history_agrees) {
          HELIUM_ASSIGN(history_agrees, timeline_->announce_history(*announced, keepalive->commit_lsn));
        }
      } else if (const auto* wal = std::get_if<WalFeed::Wal>(&*event)) {
        if (announced && !history_agrees) HELIUM_TRY(timeline_->announce_history(*announced, wal->commit_lsn));
        if (!history_agrees)
          return fail(ErrorCode::kCorrupt, "received WAL before a term history that agrees with the "
                                           "pageserver's");
        HELIUM_TRY(on_wal(decoder, *wal, turn));
        batching_until = decoder.fed_lsn() == wal->commit_lsn ? now + WalFeed::kBatchDelay : now;
        caught_up_at = last_wal = Clock::now();
      }
      // A record that cannot be ingested fails again on every stream, so the backoff must grow until ingest is past it.
      if (!healthy && history_agrees && timeline_->last_record_lsn() != bad_record_lsn_) {
        healthy = true;
        timeline_->set_ingest_error("");
        MutexLock lock(mutex_);
        sources_.on_success(source);
      }
    } else if (now - last_event > kReceiveTimeout) {
      return fail(ErrorCode::kTimeout, "the safekeeper sent nothing for 6 s");
    }
    if (now - last_feedback > std::chrono::milliseconds(200)) {
      last_feedback = now;
      HELIUM_TRY(feed->feedback(timeline_->last_record_lsn(), timeline_->remote_consistent_lsn()));
    }
    MutexLock lock(mutex_);
    if (!sources_.others_may_have_more(source, decoder.fed_lsn(), now, timeline_->max_awaited_lsn())) {
      caught_up_at = std::max(caught_up_at, now);
    } else if (now - caught_up_at > kStallTimeout &&
               sources_.abandon_if_stalled(source, decoder.fed_lsn(), now, timeline_->max_awaited_lsn())) {
      return {};  // This safekeeper may be partitioned from those that make progress.
    }
    const bool may_wait = within_thread_limit_locked(kUnattendedMax / 2) && now - last_wal <= kIdleTimeout;
    if (!may_wait && !sources_.choose(timeline_->last_record_lsn(), now, timeline_->max_awaited_lsn())) {
      log::info("idle WAL stream closed",
                {{"timeline", to_string(timeline_->id())}, {"lsn", timeline_->last_record_lsn()}});
      timeline_->release_ingest_state();
      return {};
    }
  }
}

Status WalReceiver::on_wal(pg::WalStreamDecoder& decoder, const WalFeed::Wal& wal, FairSemaphore::Slot& turn) {
  if (wal.start != decoder.fed_lsn())
    return fail(ErrorCode::kCorrupt,
                fmt::format("received WAL starting at {}, expected {}", wal.start, decoder.fed_lsn()));
  const Lsn ingested_before = decoder.record_end_lsn();
  decoder.feed(wal.bytes);
  const Status ingested = timeline_->ingest_all(decoder, &turn);
  using enum ErrorCode;
  const bool is_bad_record =
      !ingested &&
      std::ranges::count(std::array{kNoSpace, kIo, kTimeout, kUnavailable, kCanceled}, ingested.error().code) == 0;
  if (is_bad_record) bad_record_lsn_ = timeline_->last_record_lsn();
  AccountScope::count_step();
  const uint32_t length = decoder.long_record_length();
  if (length == 0 || decoder.record_end_lsn() != ingested_before) turn.reset();
  if (!ingested || length == 0) return ingested;
  // A hostile compute could keep the turn forever by committing only a part of the record.
  if (decoder.fed_lsn() >= wal.commit_lsn) {
    bad_record_lsn_ = timeline_->last_record_lsn();
    return fail(ErrorCode::kUnavailable, "the committed WAL ends inside a long record");
  }
  if (turn) return {};
  const auto is_canceled = [this] {
    const MutexLock lock(mutex_);
    return stopping_ || is_paused_;
  };
  HELIUM_ASSIGN(turn, wait_for_turn(LargeRecord::kLong, timeline_->store()->account(), timeline_->reader().limits(),
                                    is_canceled));
  return {};
}

}  // namespace helium::pageserver
