// Sends WAL to pageservers, standbys and peers.

#include <fmt/format.h>
#include <poll.h>
#include <sys/eventfd.h>

#include <chrono>

#include "common/base/log.h"
#include "safekeeper/server/sessions.h"
#include "common/walclient/wal_feed.h"

namespace helium::safekeeper {
namespace {

using Clock = std::chrono::steady_clock;
constexpr auto kReleaseBuffersAfter =
    std::chrono::seconds(5);  // A session that is idle this long releases its buffers.

class FeedSession {
 public:
  FeedSession(walclient::PgSocket& socket, Timeline& timeline, const FeedOptions& options)
      : socket_(socket),
        timeline_(timeline),
        kind_(options.kind),
        keepalive_interval_(options.kind == FeedKind::kFeed ? Timeout(1000) : Timeout(10000)),
        reply_timer_(options.kind == FeedKind::kFeed ? Timeout(0) : options.sender_timeout, Clock::now()),
        wakeup_fd_(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)),
        cursor_(timeline, options.start, options.kind),
        status_{.name = options.reader_name,
                .kind = options.kind == FeedKind::kFeed ? "feed" : "replication",
                .sent = options.start,
                .received = options.start,
                .flushed = {},
                .applied = {}} {
    CHECK(wakeup_fd_);
    listener_id_ = timeline_.listeners().add([this] {
      if (wakeup_requested_.exchange(false)) eventfd_write(wakeup_fd_.get(), 1);
    });
    timeline_.listeners().set_reader_status(listener_id_, status_);
  }
  ~FeedSession() { timeline_.listeners().remove(listener_id_); }

  // Returns true when the client has ended the stream with CopyDone and may send another command.
  Result<bool> run() {
    while (true) {
      HELIUM_ASSIGN(const bool done, read_client_messages());
      if (done) return true;
      const bool is_batching = Clock::now() < batch_until_;
      wakeup_requested_ = !is_batching;  // Set before checking for WAL, so that no wakeup is lost.
      if (timeline_.stopping()) return fail(ErrorCode::kClosed, "the safekeeper is shutting down");
      HELIUM_ASSIGN(const bool sent, is_batching ? Result<bool>(false) : send_next_chunk());
      if (!sent) HELIUM_TRY(wait(is_batching ? batch_until_ : reply_timer_.next_deadline()));
      HELIUM_TRY(check_client_timeout());
    }
  }

 private:
  Result<bool> read_client_messages() {
    while (true) {
      HELIUM_ASSIGN(const auto message, socket_.receive(Timeout(0)));
      if (!message) return false;
      if (message->type == 'c') return true;
      if (message->type == 'X' || message->type == 'f') return fail(ErrorCode::kClosed, "");
      if (message->type != 'd')
        return fail(ErrorCode::kCorrupt, "unexpected message type during WAL streaming, expected CopyData");
      reply_timer_.on_reply(Clock::now());
      HELIUM_ASSIGN(const auto status, wire::parse_standby_message(message->payload));
      if (!status) continue;
      status_.received = status->written;
      status_.flushed = status->flushed;
      status_.applied = status->applied;
      timeline_.listeners().set_reader_status(listener_id_, status_);
      if (kind_ == FeedKind::kFeed) timeline_.advance_remote_consistent_lsn(status->flushed);
      if (!status->reply_requested) continue;
      batch_until_ = {};
      // A pageserver validates the commit_lsn in a keepalive against the last term history that it received. So send a
      // pageserver the commit_lsn that was read together with that history. The timeline's current commit_lsn may lie
      // in a term that the pageserver does not know yet.
      HELIUM_TRY(send_keepalive(kind_ == FeedKind::kFeed ? commit_lsn_ : timeline_.view().commit_lsn));
    }
  }

  // Returns false if there is no WAL to send yet.
  Result<bool> send_next_chunk() {
    HELIUM_ASSIGN(const FeedCursor::Item item, cursor_.next());
    commit_lsn_ = item.commit_lsn;
    if (item.history) HELIUM_TRY(socket_.send_copy_data({wire::encode_feed_history(*item.history)}));
    if (item.wal.empty()) return false;
    const auto header = wire::encode_wal_data_header(item.start, item.commit_lsn, wire::pg_time_now());
    HELIUM_TRY(socket_.send_copy_data({header, item.wal}));
    last_sent_ = last_wal_ = Clock::now();
    status_.sent = item.start + item.wal.size();
    if (kind_ == FeedKind::kFeed && status_.sent == item.commit_lsn)
      batch_until_ = last_wal_ + walclient::WalFeed::kBatchDelay;
    timeline_.listeners().set_reader_status(listener_id_, status_);
    return true;
  }

  Status wait(Clock::time_point until) {
    const auto now = Clock::now();
    if (now >= last_sent_ + keepalive_interval_) {
      if (now - last_wal_ > kReleaseBuffersAfter) cursor_.release_buffers();
      return send_keepalive(commit_lsn_);
    }
    const auto deadline = std::min(last_sent_ + keepalive_interval_, until);
    pollfd poll_fds[2] = {{socket_.fd().get(), POLLIN, 0}, {wakeup_fd_.get(), POLLIN, 0}};
    const auto timeout = std::chrono::ceil<Timeout>(std::max(deadline - now, Clock::duration::zero()));
    if (poll(poll_fds, 2, static_cast<int>(timeout.count())) > 0 && (poll_fds[1].revents & POLLIN)) {
      uint64_t count;
      [[maybe_unused]] const ssize_t n = read(wakeup_fd_.get(), &count, sizeof(count));
    }
    return {};
  }

  Status check_client_timeout() {
    switch (reply_timer_.check(Clock::now())) {
      case ReplyTimer::Action::kNone: return {};
      case ReplyTimer::Action::kRequestReply: return send_keepalive(commit_lsn_, true);
      case ReplyTimer::Action::kDisconnect: break;
    }
    return fail(ErrorCode::kTimeout,
                "terminating the WAL stream because the client did not reply within wal_sender_timeout");
  }

  Status send_keepalive(Lsn commit_lsn, bool reply_requested = false) {
    last_sent_ = Clock::now();
    return socket_.send_copy_data(
        {wire::encode_keepalive({.wal_end = commit_lsn, .reply_requested = reply_requested}, wire::pg_time_now())});
  }

  walclient::PgSocket& socket_;
  Timeline& timeline_;
  const FeedKind kind_;
  const Timeout keepalive_interval_;
  ReplyTimer reply_timer_;
  const Fd wakeup_fd_;
  std::atomic<bool> wakeup_requested_ = false;
  // New WAL is held back until this time, so that several small commits are sent in one message.
  Clock::time_point batch_until_;
  uint64_t listener_id_ = 0;
  FeedCursor cursor_;
  ReaderStatus status_;
  Lsn commit_lsn_;
  Clock::time_point last_wal_;
  Clock::time_point last_sent_;  // Starts at the epoch, so the first keepalive is sent at once.
};

Status send_read(walclient::PgSocket& socket, Timeline& timeline, const wire::ReadWal& command) {
  return read_uncommitted(timeline, command.term, command.start, command.end, [&](Lsn start, ByteView wal) {
    const auto header = wire::encode_wal_data_header(start, command.end, wire::pg_time_now());
    return socket.send_copy_data({header, wal});
  });
}

}  // namespace

Status run_feed(walclient::PgSocket& socket, Timeline& timeline, const FeedOptions& options) {
  wire::MessageWriter out;
  HELIUM_TRY(socket.send(out.copy_both_response().view()));
  log::info("feed started",
            {{"timeline", to_string(timeline.id())}, {"reader", options.reader_name}, {"start_lsn", options.start}});
  const Result<bool> ended = FeedSession(socket, timeline, options).run();
  log::info("feed ended", {{"timeline", to_string(timeline.id())},
                           {"reader", options.reader_name},
                           {"reason", ended ? "the client ended the stream" : ended.error().full_text()}});
  wire::MessageWriter end;
  if (!ended) {
    if (ended.error().code != ErrorCode::kClosed || !ended.error().message.empty()) {
      end.error_response("FATAL", sqlstate(ended.error().code), ended.error().message, ended.error().hint);
      [[maybe_unused]] const Status sent = socket.send(end.view());
    }
    return fail(ended.error());
  }
  end.begin('c').end().command_complete("START_STREAMING");
  // A walreceiver that ends the copy expects the second CommandComplete that PostgreSQL sends.
  if (options.kind == FeedKind::kReplication) end.command_complete("START_REPLICATION");
  return socket.send(end.view());
}

Status run_read(walclient::PgSocket& socket, Timeline& timeline, const wire::ReadWal& command) {
  wire::MessageWriter out;
  HELIUM_TRY(socket.send(out.copy_out_response().view()));
  const Status sent = send_read(socket, timeline, command);
  wire::MessageWriter end;
  if (!sent) {
    const Error& error = sent.error();
    return socket.send(end.error_response("ERROR", sqlstate(error.code), error.message, error.hint).view());
  }
  return socket.send(end.begin('c').end().command_complete("READ_WAL").view());
}

}  // namespace helium::safekeeper
