// Receives WAL from a proposer and acknowledges it. An acknowledgement is sent only after AcceptorHost::flush() has
// synced the WAL.

#include <fmt/format.h>

#include <thread>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "safekeeper/consensus/membership_inquiry.h"
#include "safekeeper/server/sessions.h"
#include "safekeeper/server/lag_limit.h"

namespace helium::safekeeper {
namespace {

// A batch of at least this size is synced by a second thread while more WAL is received and written. Syncing a smaller
// batch costs no more than waking that thread.
constexpr size_t kBackgroundSyncBytes = 64 * 1024;

// Serves one proposer's connection. Appends are written as they arrive. One sync and one response cover all appends
// since the previous sync. A sync starts when the socket is drained or kBackgroundSyncBytes were written, unless one is
// already running.
class PushSession {
 public:
  PushSession(std::shared_ptr<walclient::PgSocket> socket, Timeline& timeline, const wire::TermRange& owned_terms,
              uint64_t lag_limit_bytes)
      : socket_(std::move(socket)),
        timeline_(timeline),
        writer_guard_(timeline.wal()),
        owned_terms_(owned_terms),
        lag_limit_bytes_(lag_limit_bytes) {
    // Wake the connection's thread, so that even an idle proposer learns of a later term at once.
    listener_id_ = timeline_.listeners().add([this] {
      if (is_fenced() || is_stale() || timeline_.stopping()) socket_->shutdown_receive();
    });
  }
  ~PushSession() {
    timeline_.listeners().remove(listener_id_);
    {
      const MutexLock lock(mutex_);
      stopping_ = true;
      sync_cv_.notify_all();
    }
    if (sync_thread_.joinable()) sync_thread_.join();
    // Sync the last appends and publish the new flush_lsn, so that the safekeepers can commit that WAL among themselves
    // after the compute is gone.
    timeline_.acceptor().flush();
  }

  Status run() {
    while (true) {
      const bool is_ack_due = should_acknowledge();
      Result<std::optional<walclient::PgSocket::Message>> message = std::nullopt;
      if (!is_ack_due)
        message = socket_->receive(std::nullopt);
      else if (!socket_->was_drained())
        message = socket_->receive(Timeout(0));
      if (is_fenced()) return refuse_as_fenced();
      if (is_stale()) return refuse_as_stale();
      if (!message) return fail(message.error());
      if (!*message) {
        HELIUM_TRY(acknowledge());
        continue;
      }
      switch ((*message)->type) {
        case 'd': break;
        case 'c': return fail(ErrorCode::kClosed, "the proposer ended the stream");
        case 'X': return fail(ErrorCode::kClosed, "");
        default:
          return refuse({ErrorCode::kCorrupt, "unexpected message type during START_WAL_PUSH, expected CopyData"});
      }
      const auto decoded = wire::decode_proposer_message((*message)->payload);
      if (!decoded) return refuse(decoded.error());
      if (const Status is_owned = wire::check_owned(owned_terms_, *decoded); !is_owned) return refuse(is_owned.error());
      HELIUM_TRY(std::visit([this](const auto& m) { return on(m); }, *decoded));
    }
  }

 private:
  bool is_fenced() const { return term_ != 0 && timeline_.current_term() > term_; }
  // Returns true if the timeline's membership generation is newer than the one that this proposer uses.
  bool is_stale() const { return generation_ != 0 && timeline_.current_generation() > generation_; }

  Status on(const wire::Greeting& greeting) {
    const auto reply = timeline_.acceptor().on_greeting(greeting);
    if (!reply) return refuse(reply.error());
    greeted_ = true;
    return send(*reply);
  }
  Status on(const wire::MembershipUpdate& message) {
    if (!greeted_) return refuse({ErrorCode::kInvalid, "received a membership before the greeting"});
    // This message may raise the timeline's membership generation. Reset generation_ first, so that is_stale() does not
    // end the session because of the proposer's own update.
    generation_ = 0;
    const bool is_trusted = owned_terms_.is_all();  // True if authentication is off.
    if (!is_trusted) inquiry_.emplace(timeline_, message.membership);
    const auto reply = is_trusted ? timeline_.acceptor().accept({.membership = message.membership, .changer = {}})
                                  : timeline_.acceptor().membership();
    if (!reply) return refuse(reply.error());
    return send(
        wire::MembershipUpdateReply{.term = reply->term, .filling = reply->filling, .membership = reply->membership});
  }
  Status on(const wire::VoteRequest& request) {
    if (!greeted_) return refuse({ErrorCode::kInvalid, "received a vote request before the greeting"});
    generation_ = request.generation;
    const auto reply = timeline_.acceptor().on_vote_request(request);
    if (!reply) return refuse(reply.error());
    if (reply->term == request.term) term_ = request.term;
    return send(*reply);
  }
  Status on(const wire::Elected& message) {
    if (!greeted_) return refuse({ErrorCode::kInvalid, "received an election result before the greeting"});
    generation_ = message.generation;
    const auto reply = timeline_.acceptor().on_elected(message);
    if (!reply) return refuse(reply.error());
    term_ = message.term;
    elected_ = true;
    log::info("proposer connected",
              {{"timeline", to_string(timeline_.id())}, {"term", message.term}, {"flush_lsn", reply->flush_lsn}});
    return send(*reply);
  }
  Status on(const wire::Append& append) {
    if (!elected_) return refuse({ErrorCode::kInvalid, "received WAL before an election result"});
    delay_for_backup(append);
    delay_if_lagging(append);
    if (const Status written = timeline_.acceptor().append(append); !written) return refuse(written.error());
    timeline_.account().add(Resource::kWalBytes, append.wal.size());
    AccountScope::count_step();
    const MutexLock lock(mutex_);
    ack_due_ = ack_due_ || append.reply_requested;
    unacknowledged_bytes_ += append.wal.size();
    if (unacknowledged_bytes_ < kBackgroundSyncBytes) return {};
    if (!sync_thread_.joinable()) {
      auto thread = start_thread([this] { sync_thread_loop(); });
      if (!thread) return fail(std::move(thread).error());  // The proposer will reconnect.
      sync_thread_ = std::move(*thread);
    }
    sync_cv_.notify_all();
    return {};
  }

  // The delay comes before the write, so that reconnecting does not avoid it.
  void delay_if_lagging(const wire::Append& append) {
    if (lag_limit_bytes_ == 0 || append.start_lsn < undelayed_end_lsn_) return;
    TenantAccount& account = timeline_.account();
    const uint64_t lag = lag_bytes(timeline_.view(), append.start_lsn);
    if (const uint64_t allowed = allowed_lag_bytes(lag_limit_bytes_, account.used(Resource::kLagBytes));
        lag < allowed) {
      undelayed_end_lsn_ = append.start_lsn + std::min<uint64_t>(allowed - lag, wire::kMaxAppendBytes);
      return;
    }
    if (!std::exchange(has_logged_delay_, true))
      log::info("delaying WAL because the timeline exceeds the lag limit", {{"timeline", to_string(timeline_.id())}});
    account.add(Resource::kDelayMicroseconds, append.wal.size());
    const MutexLock lock(account.rate_limit_mutex());
    std::this_thread::sleep_for(std::chrono::microseconds(append.wal.size()));
  }

  void delay_for_backup(const wire::Append& append) {
    const std::chrono::microseconds delay = timeline_.backup_delay().load() * std::ssize(append.wal) / (1 << 20);
    if (delay.count() == 0) return;
    const MutexLock lock(timeline_.account().rate_limit_mutex());
    std::this_thread::sleep_for(delay);
  }

  // Returns true if a response is due and the receiving thread should send it.
  bool should_acknowledge() {
    const MutexLock lock(mutex_);
    return ack_due_ && !ack_in_progress_ && unacknowledged_bytes_ < kBackgroundSyncBytes;
  }
  // Syncs the WAL and acknowledges it to the proposer, unless the sync thread is already doing so.
  Status acknowledge() {
    const MutexLock lock(mutex_);
    if (!ack_due_ || ack_in_progress_) return {};
    return acknowledge_locked();
  }
  // Syncs the WAL and sends its acknowledgement. Releases mutex_ meanwhile.
  Status acknowledge_locked() REQUIRES(mutex_) {
    ack_in_progress_ = true;
    ack_due_ = false;
    unacknowledged_bytes_ = 0;
    mutex_.unlock();
    const Status sent = send(timeline_.acceptor().flush());
    mutex_.lock();
    ack_in_progress_ = false;
    return sent;
  }
  // The sync thread's loop, which syncs and acknowledges large batches of WAL. It also acknowledges small appends that
  // arrived during a sync, because the receiving thread skipped those.
  void sync_thread_loop() {
    MutexLock lock(mutex_);
    bool busy = false;
    while (true) {
      sync_cv_.wait(lock, [&]() REQUIRES(mutex_) {
        return stopping_ ||
               (!ack_in_progress_ && (unacknowledged_bytes_ >= kBackgroundSyncBytes || (busy && ack_due_)));
      });
      if (stopping_) return;
      if (!acknowledge_locked()) {
        socket_->shutdown();  // Makes the receiving thread notice the failure.
        return;
      }
      busy = ack_due_;
    }
  }
  Status refuse_as_fenced() {
    const wire::AppendReply reply = timeline_.acceptor().flush();
    if (Status sent = send(reply); !sent) return sent;
    return refuse({ErrorCode::kFenced,
                   fmt::format("term {} is outdated: this safekeeper has promised term {}", term_.load(), reply.term)});
  }
  Status refuse_as_stale() {
    timeline_.acceptor().flush();
    return refuse({ErrorCode::kUnavailable, fmt::format("membership generation {} is outdated", generation_.load())});
  }
  Status refuse(const Error& error) {
    log::info("refused a proposer's message",
              {{"timeline", to_string(timeline_.id())}, {"term", term_.load()}, {"error", error}});
    const TimelineView view = timeline_.view();
    const Status sent =
        send(wire::Refusal{.generation = view.membership.generation,
                           .term = view.term,
                           .code = error.code,
                           .text = error.hint.empty() ? error.message : error.message + ". " + error.hint,
                           .membership = view.membership});
    if (sent) socket_->close_gracefully();
    return fail(ErrorCode::kClosed, "the proposer's message was refused");
  }
  Status send(const wire::AcceptorMessage& message) {
    const MutexLock lock(send_mutex_);
    return socket_->send_copy_data({wire::encode(message)});
  }

  const std::shared_ptr<walclient::PgSocket> socket_;
  Timeline& timeline_;
  const TimelineWal::WriterGuard writer_guard_;
  const wire::TermRange owned_terms_;
  const uint64_t lag_limit_bytes_;
  Lsn undelayed_end_lsn_;  // WAL before this LSN is within the lag limit.
  bool has_logged_delay_ = false;
  std::optional<MembershipInquiry> inquiry_;
  uint64_t listener_id_ = 0;
  bool greeted_ = false;
  bool elected_ = false;
  // The proposer's term. This and generation_ are atomic because the timeline's listener callback reads them from other
  // threads.
  std::atomic<uint64_t> term_ = 0;
  std::atomic<uint32_t> generation_ = 0;  // The membership generation that the proposer uses.

  Mutex mutex_;
  CondVar sync_cv_;
  bool ack_due_ GUARDED_BY(mutex_) = false;
  size_t unacknowledged_bytes_ GUARDED_BY(mutex_) = 0;
  bool ack_in_progress_ GUARDED_BY(mutex_) = false;
  bool stopping_ GUARDED_BY(mutex_) = false;
  std::thread sync_thread_;  // The sync thread. The connection's thread starts it for the first large batch.

  Mutex send_mutex_;  // Serializes the two threads' writes to the socket.
};

}  // namespace

Status run_push(const std::shared_ptr<walclient::PgSocket>& socket, Timeline& timeline,
                const wire::TermRange& owned_terms, uint64_t lag_limit_bytes) {
  wire::MessageWriter out;
  HELIUM_TRY(socket->send(out.copy_both_response().view()));
  return PushSession(socket, timeline, owned_terms, lag_limit_bytes).run();
}

}  // namespace helium::safekeeper
