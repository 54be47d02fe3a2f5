#include "follower/physical/wal_receiver.h"

#include <thread>
#include <fmt/format.h>
#include "common/pg/wal/wal_position.h"
#include "common/redo/side_effects.h"
#include "common/wire/pgwire.h"
#include "follower/physical/history.h"

namespace helium::follower {
namespace {

constexpr std::chrono::seconds kLagLimit{10};
constexpr std::chrono::milliseconds kCollectionTime{20};  // Each write costs an fsync on every safekeeper.
constexpr size_t kAppendBytes = 1 << 20;

Status other_wal(Lsn at) {
  return fail(
      ErrorCode::kExists,
      fmt::format("the source has other WAL at {} than it sent before, so it was probably restored from a snapshot",
                  to_string(at)));
}

}  // namespace

WalReceiver::WalReceiver(SourceConnection& server, WalSink& sink, Exchange& exchange, Options options, WalTail tail,
                         Lsn last_record)
    : server_(server),
      sink_(sink),
      exchange_(exchange),
      options_(std::move(options)),
      tail_(std::move(tail)),
      last_record_(last_record),
      rewriter_(tail_.empty() ? sink.end_lsn() : pg::as_record_end(tail_.front().start), server.pg_version(),
                sink.system_id()) {}

Status WalReceiver::run() {
  for (uint32_t timeline = 0;;) {
    const Lsn from = rewriter_.record_end_lsn();
    const uint32_t previous = std::exchange(timeline, timeline_at(options_.history, from));
    if (previous == timeline) return fail(ErrorCode::kUnavailable, "the source has ended the stream");
    rewriter_ = WalRewriter(from, server_.pg_version(), sink_.system_id());
    const std::string command =
        fmt::format("START_REPLICATION SLOT {} PHYSICAL {} TIMELINE {}", options_.slot, to_string(from), timeline);
    if (PQsendQuery(server_.get(), command.c_str()) == 0) return fail(server_.last_error());
    Status received = receive_timeline();
    if (!received && server_.sqlstate() == "58P01") received.error().code = ErrorCode::kLsnTooOld;
    if (!received || !has_copy_ended_ || has_server_finished_) return received;
  }
}

Status WalReceiver::receive_timeline() {
  HELIUM_ASSIGN(PgResult result, server_.next_result());
  if (PQresultStatus(result.get()) != PGRES_COPY_BOTH) return fail(server_.last_error());
  for (has_copy_ended_ = false;;) {
    exchange_.note_progress();
    const bool reads = sink_.accepts_more();
    HELIUM_ASSIGN(const bool has_more, reads ? read_messages() : false);
    if (has_copy_ended_) break;
    if (options_.is_synchronous && !has_more) sink_.wait_for_commit(kCollectionTime);
    HELIUM_TRY(report_progress());
    if (tail_.empty()) HELIUM_TRY(options_.on_poll());
    // One record can take longer than the limit, so a stream that has added nothing goes on.
    if (Clock::now() - caught_up_at_ > kLagLimit && (sink_.end_lsn() > first_end_lsn_ || !reads)) return {};
    if (Clock::now() - received_at_ > 3 * kLagLimit)
      return fail(ErrorCode::kUnavailable, "the source does not respond");
    if (has_more) continue;
    if (!reads || !options_.is_synchronous) std::this_thread::sleep_for(kCollectionTime);
    if (reads && sink_.end_lsn() == confirmed_lsn_) HELIUM_TRY(server_.receive(400));
  }
  HELIUM_ASSIGN(result, server_.next_result());
  has_server_finished_ = PQresultStatus(result.get()) == PGRES_COMMAND_OK;
  if (has_server_finished_) return {};
  // The server has sent all of an old timeline.
  if (PQputCopyEnd(server_.get(), nullptr) != 1) return fail(server_.last_error());
  for (int results = 0; result && results < 8; ++results) {
    HELIUM_ASSIGN(result, server_.next_result());
  }
  return {};
}

// Appends the whole records that have arrived. Returns true if more messages may be waiting.
Result<bool> WalReceiver::read_messages() {
  size_t bytes = 0;
  Status outcome;
  for (bool has_input = true; bytes < kAppendBytes && !has_copy_ended_ && outcome;) {
    char* received = nullptr;
    const int size = PQgetCopyData(server_.get(), &received, /*async=*/1);
    const std::unique_ptr<char, void (*)(void*)> message(received, PQfreemem);
    if (size == 0 && !has_input) break;
    if (size == 0) {
      const Result<bool> polled = server_.receive(0);
      has_input = polled.value_or(false);
      if (!polled) outcome = fail(polled.error());
    }
    if (size < -1) outcome = fail(server_.last_error());
    has_copy_ended_ = size == -1;
    if (size <= 0) continue;
    bytes += size;
    HELIUM_TRY(handle_message(as_bytes(std::string_view(received, size))));
  }
  const Bytes wal = rewriter_.take_records();
  if (const Lsn end = rewriter_.record_end_lsn(); end > sink_.end_lsn())
    sink_.append(ByteView(wal).last(end - sink_.end_lsn()));
  HELIUM_TRY(outcome);
  return bytes >= kAppendBytes;
}

Status WalReceiver::handle_message(ByteView payload) {
  HELIUM_ASSIGN(const wire::FeedMessage message, wire::parse_feed_message(payload));
  received_at_ = Clock::now();
  const auto* const data = std::get_if<wire::WalData>(&message);
  const auto* const keepalive = std::get_if<wire::Keepalive>(&message);
  if (keepalive != nullptr) {
    must_reply_ |= keepalive->reply_requested;
  } else if (data == nullptr || data->start != rewriter_.fed_lsn()) {
    return fail(ErrorCode::kCorrupt, "the source has sent WAL out of order");
  } else {
    options_.server_end = std::max(options_.server_end, data->wal_end);
    Status fed = rewriter_.feed(data->bytes, [this](const pg::WalRecordView& record) { return check_record(record); });
    if (!fed && !tail_.empty()) return other_wal(tail_.front().start);
    HELIUM_TRY(fed);
  }
  if (rewriter_.fed_lsn() < options_.server_end || !tail_.empty()) return {};
  const auto sent_at = static_cast<int64_t>(__builtin_bswap64(load<uint64_t>(&payload[data != nullptr ? 17 : 9])));
  server_ends_.emplace_back(rewriter_.record_end_lsn(), wire::pg_time_to_unix_millis(sent_at));
  return {};
}

Status WalReceiver::check_record(const pg::WalRecordView& record) {
  last_is_shutdown_ = is_xlog_record(record.bytes, redo::kXlogCheckpointShutdown);
  if (!tail_.empty()) {
    if (record.start_lsn != tail_.front().start || crc_of(record.bytes) != tail_.front().crc ||
        (tail_.size() == 1 ? record.end_lsn != sink_.end_lsn() : record.end_lsn >= sink_.end_lsn()))
      return other_wal(record.start_lsn);
    tail_.pop_front();
    return {};
  }
  if (last_record_.is_valid() && previous_of(record.bytes) != last_record_) return other_wal(last_record_);
  last_record_ = record.start_lsn;
  return options_.on_new_record(record);
}

Status WalReceiver::report_progress() {
  const Lsn committed = sink_.commit_lsn();
  exchange_.update([&](wire::SourceReport& report) {
    report.source_lsn = options_.server_end;
    report.commit_lsn = committed;
    const bool is_current = std::ranges::count(report.problems, "standby_disconnected", &wire::SourceProblem::id) == 0;
    for (; !server_ends_.empty() && server_ends_.front().first <= committed; server_ends_.pop_front()) {
      if (is_current) report.complete_until = server_ends_.front().second;
      caught_up_at_ = Clock::now();
    }
  });
  const bool pings = Clock::now() - pinged_at_ >= std::chrono::milliseconds(400);
  const Lsn confirmed = tail_.empty() ? committed : Lsn();  // Until then, the server may have other WAL.
  if (!std::exchange(must_reply_, false) && !pings && confirmed == confirmed_lsn_) return {};
  if (pings) pinged_at_ = Clock::now();
  confirmed_lsn_ = confirmed;
  const Bytes reply = wire::encode_standby_status({confirmed, confirmed, confirmed, pings}, wire::pg_time_now());
  // If the connection has ended, the next read says why.
  if (PQputCopyData(server_.get(), as_text(reply).data(), static_cast<int>(reply.size())) == 1) PQflush(server_.get());
  return {};
}

}  // namespace helium::follower
