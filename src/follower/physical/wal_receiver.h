// WalReceiver streams WAL over one replication connection into a WalSink. It confirms only what a quorum has committed,
// and sends no standby feedback. Source: PostgreSQL 15, "Streaming Replication Protocol".
//
// A server that shuts down waits until its streams have caught up. So a stream that stays behind for ten seconds ends,
// and the server then refuses the next connection.

#pragma once

#include "follower/base/exchange.h"
#include "follower/base/source_connection.h"
#include "follower/physical/wal_rewriter.h"
#include "follower/physical/wal_sink.h"

namespace helium::follower {

class WalReceiver {
 public:
  struct Options {
    std::string slot;
    wire::SourceHistory history;  // The server's.
    Lsn server_end;               // The end of its WAL.
    bool is_synchronous;          // Commits may wait for this stream, so WAL is not collected into larger writes.
    WalRewriter::Visitor on_new_record;
    std::function<Status()> on_poll;  // Called twice a second or more, once the tail has matched.
  };
  // `tail` has the records that the server must send first. `last_record` is the start of the sink's last one, if
  // known.
  WalReceiver(SourceConnection& server, WalSink& sink, Exchange& exchange, Options options, WalTail tail,
              Lsn last_record);

  // Returns without an error if the caller should connect again at once. Errors: kLsnTooOld if the server has removed
  // the WAL, kExists if it has other WAL than the sink, kCorrupt, kUnavailable, and those of the callbacks.
  Status run();

  // Returns true if all of the server's WAL is committed, and ends with a shutdown checkpoint.
  bool is_at_shutdown() const {
    return last_is_shutdown_ && tail_.empty() && sink_.commit_lsn() >= options_.server_end;
  }
  // Returns true if the server itself has ended the stream in an orderly way.
  bool has_server_finished() const { return has_server_finished_; }

 private:
  using Clock = std::chrono::steady_clock;
  Status receive_timeline();
  Result<bool> read_messages();
  Status handle_message(ByteView payload);
  Status check_record(const pg::WalRecordView& record);
  Status report_progress();

  SourceConnection& server_;
  WalSink& sink_;
  Exchange& exchange_;
  Options options_;
  WalTail tail_;
  Lsn last_record_;
  WalRewriter rewriter_;
  bool last_is_shutdown_ = false, has_copy_ended_ = false, has_server_finished_ = false, must_reply_ = false;
  // Where the server's WAL ended at a time of its clock, for the positions that are not committed yet.
  std::deque<std::pair<Lsn, int64_t>> server_ends_;
  const Lsn first_end_lsn_ = sink_.end_lsn();
  Lsn confirmed_lsn_;
  Clock::time_point pinged_at_, received_at_ = Clock::now(), caught_up_at_ = Clock::now();
};

}  // namespace helium::follower
