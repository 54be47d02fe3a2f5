#include "follower/physical/physical_follower.h"

#include <atomic>
#include <thread>
#include <fmt/format.h>
#include "common/base/log.h"
#include "common/base/threads/for_each.h"
#include "common/base/threads/periodic_task.h"
#include "common/pg/wal/wal_position.h"
#include "common/redo/side_effects.h"
#include "follower/base/inspection.h"
#include "follower/physical/backup_wal.h"
#include "follower/physical/base_copy.h"
#include "follower/physical/history.h"
#include "follower/physical/preflight.h"
#include "follower/physical/wal_receiver.h"

namespace helium::follower {
namespace {

using namespace std::chrono_literals;
using wire::FollowerState;

constexpr auto kProofLifetime = 3s;
constexpr size_t kProbeThreadsMax = 16;
constexpr const char* kNewCopyHint = "If that is intended, run 'helium source resume --copy'.";

class PhysicalFollower {
 public:
  PhysicalFollower(const agent::EndpointSpec& spec, Exchange& exchange, WalSink& sink)
      : spec_(spec), exchange_(exchange), sink_(sink) {}

  [[noreturn]] void run() {
    if (order_.needs_copy && order_.start_lsn.is_valid())
      end_in(FollowerState::kCopyFailed, "the follower was restarted");
    const PeriodicTask other_hosts(15s, PeriodicTask::FirstRun::kAfterInterval,
                                   [this] { advance_slots_of_other_hosts(); });
    for (int failures = 0;;) {
      exchange_.note_progress();
      order_ = *exchange_.order();
      has_streamed_ = false;
      const Status followed = follow_one_connection();
      order_ = *exchange_.order();
      if (has_streamed_) failures = 0;
      const std::string error = followed ? "" : followed.error().full_text();
      if (const auto copied = copy_ ? copy_->end_lsn() : std::nullopt; !copied)
        end_in(FollowerState::kCopyFailed, copied.error().message);
      if (!followed && order_.needs_copy &&
          (!copy_ || failures == 20 || followed.error().code != ErrorCode::kUnavailable))
        end_in(FollowerState::kCopyFailed, error);
      if (fork_lsn_) end_in(FollowerState::kForked, error);
      if (!followed && followed.error().code == ErrorCode::kLsnTooOld) end_in(FollowerState::kNeedsCopy, error);
      if (!followed) report_failure(error);
      std::this_thread::sleep_for(followed ? 20ms : seen_down_at_ ? 200ms : std::min(100ms * ++failures, 3000ms));
    }
  }

 private:
  using Clock = std::chrono::steady_clock;

  // The control plane removes a follower in such a state.
  [[noreturn]] void end_in(FollowerState state, const std::string& error) {
    log::info("cannot follow the source on this timeline", {{"why", error}});
    exchange_.update([&](wire::SourceReport& report) {
      report.state = state;
      report.error = error;
      report.fork_lsn = fork_lsn_.value_or(Lsn());
    });
    exchange_.set_shut_down_until({});
    for (;; exchange_.note_progress()) std::this_thread::sleep_for(1s);
  }

  // After its shutdown checkpoint, the source counts as shut down for as long as frequent attempts prove that each
  // address refuses connections or has a standby. They run at the same time, because a refusal can take a second in a
  // sandbox. Resets seen_down_at_ if there is a server to follow, or if the last proof is too old.
  void renew_proof_of_shutdown() {
    const Parameters parameters = source_parameters(order_.options).value();
    const std::string& wanted = parameters.at("target_session_attrs");
    const std::vector<Parameters> addresses = each_address(parameters);
    std::atomic<bool> is_proved = true, has_server = false;
    (void)for_each_concurrently(addresses.size(), kProbeThreadsMax, [&](size_t i) {
      Result<SourceConnection> server = SourceConnection::open(order_.options, addresses[i]);
      if (!server && proves_shutdown(server.error().message)) return Status();
      const Result<Rows> standby = server ? server->query("SELECT WHERE pg_is_in_recovery()") : fail(server.error());
      if (standby && !standby->empty() && (wanted == "primary" || wanted == "read-write")) return Status();
      if (standby) has_server = true;
      is_proved = false;
      exchange_.set_shut_down_until({});
      return Status();
    });
    if (has_server || Clock::now() - *seen_down_at_ > kProofLifetime) return seen_down_at_.reset();
    if (!is_proved) return;
    seen_down_at_ = Clock::now();
    exchange_.set_shut_down_until(*seen_down_at_ + kProofLifetime);
  }

  // A former primary keeps its slot, which would hold WAL up to the limit. Once advanced, it serves the next failover.
  void advance_slots_of_other_hosts() const {
    const wire::SourceOrder order = *exchange_.order();
    const Result<Parameters> parameters = source_parameters(order.options);
    if (!parameters || each_host(*parameters).size() == 1) return;
    Lsn committed;
    exchange_.update([&](wire::SourceReport& report) { committed = report.commit_lsn; });
    for (const Parameters& host : each_host(*parameters)) {
      if (Result<SourceConnection> server = SourceConnection::open(order.options, host))
        (void)server->query(fmt::format(
            "SELECT pg_replication_slot_advance(slot_name, '{1}') FROM pg_replication_slots WHERE slot_name = '{0}' AND NOT active AND restart_lsn < '{1}' AND pg_is_in_recovery()",
            order.slot, to_string(committed)));
    }
  }

  void report_failure(const std::string& error) {
    exchange_.update([&](wire::SourceReport& report) {
      if (report.error != error) log::info("cannot follow the source at the moment", {{"why", error}});
      report.state = FollowerState::kConnecting;
      report.error = error;
    });
  }

  Status follow_one_connection() {
    if (seen_down_at_) renew_proof_of_shutdown();
    if (!order_.needs_copy || copy_) HELIUM_TRY(sink_.prepare());
    if (seen_down_at_) return fail(ErrorCode::kUnavailable, "the source has shut down");
    HELIUM_ASSIGN(SourceConnection server, SourceConnection::open(order_.options, {{"replication", "true"}}));
    same_host_ = {{"host", PQhost(server.get())},
                  {"hostaddr", PQhostaddr(server.get())},
                  {"port", PQport(server.get())},
                  {"target_session_attrs", "any"}};
    HELIUM_ASSIGN(const auto identity, server.query_row("IDENTIFY_SYSTEM", 3));
    if (identity[0] != order_.system_id || server.pg_version() != spec_.pg_version)
      return fail(ErrorCode::kInvalid, "the address now leads to another or an upgraded cluster", kNewCopyHint);
    HELIUM_ASSIGN(const Lsn server_end, parse_lsn(identity[2]));
    HELIUM_TRY(accept_history(server, static_cast<uint32_t>(std::strtoul(identity[1].c_str(), nullptr, 10))));
    if (server_end < sink_.end_lsn())
      return fail(ErrorCode::kUnavailable,
                  fmt::format("the source's WAL ends at {}, and the branch already has it up to {}",
                              to_string(server_end), to_string(sink_.end_lsn())),
                  "A standby will catch up. If the source was restored, run 'helium source resume --copy'.");
    HELIUM_ASSIGN(const SourceHealth health, inspect(/*creates_slot=*/true));
    if (order_.needs_copy && !copy_) return start_copy(std::move(server));
    return stream(server, server_end, health);
  }

  // The history is stored before any WAL of a new timeline, so that a later follower knows whose WAL the branch has.
  Status accept_history(SourceConnection& server, uint32_t timeline) {
    HELIUM_ASSIGN(const auto file, timeline > 1 ? server.query_row(fmt::format("TIMELINE_HISTORY {}", timeline), 2)
                                                : std::vector<std::string>(2));
    HELIUM_ASSIGN(const wire::SourceHistory history, parse_history(file[1], timeline));
    const HistoryVerdict verdict = compare_histories(order_.history, sink_.end_lsn(), history);
    if (verdict.kind == HistoryVerdict::kOutdated)
      return fail(ErrorCode::kUnavailable, "the server has missed a failover that the branch has followed",
                  kNewCopyHint);
    if (verdict.kind == HistoryVerdict::kForked) {
      (void)inspect(/*creates_slot=*/true);  // The slot holds the WAL until the next follower runs.
      fork_lsn_ = verdict.fork_lsn;
      return fail(ErrorCode::kInvalid,
                  fmt::format("a failover of the source has lost its WAL after {}", to_string(*fork_lsn_)));
    }
    if (history == order_.history) return {};
    exchange_.update([&](wire::SourceReport& report) { report.history = history; });
    for (; exchange_.order()->history != history; exchange_.note_progress()) std::this_thread::sleep_for(10ms);
    exchange_.update([&](wire::SourceReport& report) { report.history.clear(); });
    order_.history = history;
    return {};
  }

  // Returns kInvalid if streaming could harm the source or the branch. The session is short, because an open one would
  // block a smart shutdown. Another thread calls this while the stream runs.
  Result<SourceHealth> inspect(bool creates_slot) {
    HELIUM_ASSIGN(SourceConnection server, SourceConnection::open(order_.options, same_host_));
    HELIUM_ASSIGN(SourceHealth health, read_health(server, order_.slot));
    HELIUM_ASSIGN(const wire::SourceCatalog catalog, read_catalog(server));
    std::erase_if(health.problems, [&](const wire::SourceProblem& each) {
      return each.level == wire::ProblemLevel::kRisk && std::ranges::count(order_.options.accepted_risks, each.id) > 0;
    });
    exchange_.update([&](wire::SourceReport& report) {
      std::erase_if(report.problems, [](const wire::SourceProblem& each) { return each.id != wire::kUnreadablePages; });
      report.problems.insert(report.problems.end(), health.problems.begin(), health.problems.end());
      report.retained_bytes = health.retained_bytes;
      report.catalog = catalog;
      if (report.is_standby != health.is_standby) report.complete_until = 0;
      report.is_standby = health.is_standby;
    });
    if (health.has_checksums != order_.has_checksums)
      return fail(ErrorCode::kInvalid, "the source's setting data_checksums has changed", kNewCopyHint);
    const bool needs_slot = creates_slot && (!health.has_slot || health.is_slot_lost || (order_.needs_copy && !copy_));
    for (const wire::SourceProblem& each : health.problems) {
      // An existing slot without a limit is safer with a stream than without.
      if (each.id == "synchronous_standby" || (each.id == "unlimited_slot" && needs_slot))
        return fail(ErrorCode::kInvalid, "following could harm the source", each.message);
    }
    if (!needs_slot) return health;
    HELIUM_TRY(drop_physical_slot(server, order_.slot));
    HELIUM_TRY(server.query(fmt::format("SELECT pg_create_physical_replication_slot('{}', true)", order_.slot)));
    return health;
  }

  Status start_copy(SourceConnection server) {
    auto copy = std::make_unique<BaseCopy>(spec_, exchange_, std::move(server));
    HELIUM_ASSIGN(const Lsn start_lsn, copy->start());
    backup_wal_.emplace(start_lsn, spec_.pg_version);
    copy_ = std::move(copy);
    return {};
  }

  Status finish_copy_if_complete() {
    HELIUM_ASSIGN(const std::optional<Lsn> end_lsn, backup_wal_ ? copy_->end_lsn() : std::nullopt);
    HELIUM_ASSIGN(const std::optional<wire::BackupEnd> end, end_lsn ? backup_wal_->finish(*end_lsn) : std::nullopt);
    if (!end) return {};
    backup_wal_.reset();
    const Status sent = copy_->finish(*end);
    return sent ? sent : fail(ErrorCode::kInvalid, sent.error().message);
  }

  Status check_record(const pg::WalRecordView& view) {
    if (backup_wal_) HELIUM_TRY(backup_wal_->add(view));
    if (rmgr_of(view.bytes) < pg::kFirstCustomRmgr ? !is_xlog_record(view.bytes, redo::kXlogParameterChange)
                                                   : has_unreadable_pages_)
      return {};
    HELIUM_ASSIGN(const pg::DecodedRecord record, pg::decode_record(view.bytes, spec_.pg_version));
    // xl_parameter_change has wal_level after five integers.
    if (record.rmgr == 0 && (record.main_data.size() < 24 || load<int32_t>(&record.main_data[20]) == 0))
      return fail(ErrorCode::kLsnTooOld, "the source has run with wal_level = minimal, so its WAL lacks changes");
    if (std::ranges::all_of(record.blocks, [](const pg::BlockRef& each) { return each.image.has_value(); })) return {};
    has_unreadable_pages_ = true;
    exchange_.update([&](wire::SourceReport& report) {
      report.problems.push_back(
          {wire::kUnreadablePages, wire::ProblemLevel::kBlocker,
           fmt::format(
               "An extension with the resource manager {} has changed pages that Helium cannot rebuild, so reads of them fail. Make it log images, and run 'helium source resume --copy'.",
               record.rmgr),
           "ALTER SYSTEM SET wal_consistency_checking = 'NAME OF THE MANAGER'; SELECT pg_reload_conf();"});
    });
    return {};
  }

  Status stream(SourceConnection& server, Lsn server_end, const SourceHealth& health) {
    HELIUM_ASSIGN(WalTail tail, sink_.read_tail());
    const Lsn last_record = tail.empty() ? Lsn() : tail.back().start;
    // The slot keeps only the segment in which the branch ends.
    const Lsn last_segment = pg::wal_segment_start(pg::wal_segment_number(sink_.end_lsn()));
    while (!tail.empty() && tail.front().start < removed_before_) tail.pop_front();
    const bool needs_earlier_segments = !tail.empty() && tail.front().start < last_segment;

    std::atomic<bool> must_reconnect = false;
    const PeriodicTask monitor(5s, PeriodicTask::FirstRun::kAfterInterval, [&] {
      const Result<SourceHealth> now = inspect(/*creates_slot=*/false);
      must_reconnect = now ? now->is_synchronous != health.is_synchronous || now->is_standby != health.is_standby
                           : now.error().code == ErrorCode::kInvalid;
    });

    const auto on_poll = [&]() -> Status {
      const wire::SourceOrder order = *exchange_.order();
      if (must_reconnect || order.options != order_.options)
        return fail(ErrorCode::kUnavailable, "the source's settings have changed");
      has_streamed_ = true;
      if (!order.needs_copy) sink_.watch_pageserver();
      exchange_.update([&](wire::SourceReport& report) {
        report.state = order.needs_copy ? FollowerState::kCopying : FollowerState::kFollowing;
        report.error.clear();
      });
      return finish_copy_if_complete();
    };
    WalReceiver receiver(
        server, sink_, exchange_,
        WalReceiver::Options{order_.slot, order_.history, server_end, health.is_synchronous,
                             [this](const pg::WalRecordView& view) { return check_record(view); }, on_poll},
        std::move(tail), last_record);
    Status streamed = receiver.run();
    if (!health.is_standby && receiver.has_server_finished() && receiver.is_at_shutdown()) seen_down_at_ = Clock::now();
    if (streamed) return {};
    if (streamed.error().code == ErrorCode::kCorrupt) has_streamed_ = false;
    if (streamed.error().code == ErrorCode::kExists) streamed.error().hint = kNewCopyHint;
    if (streamed.error().code != ErrorCode::kLsnTooOld || !needs_earlier_segments) return streamed;
    removed_before_ = last_segment;
    return {};
  }

  const agent::EndpointSpec& spec_;
  Exchange& exchange_;
  WalSink& sink_;
  wire::SourceOrder order_ = *exchange_.order();  // As of the start of the connection.
  Parameters same_host_;                          // Selects the server of that connection.
  std::unique_ptr<BaseCopy> copy_;
  std::optional<BackupWal> backup_wal_;  // Set until the last batch of the copy is sent.
  std::optional<Lsn> fork_lsn_;
  Lsn removed_before_;                             // The source may no longer have the WAL before this position.
  std::optional<Clock::time_point> seen_down_at_;  // Set from the source's shutdown checkpoint on.
  bool has_streamed_ = false, has_unreadable_pages_ = false;
};

}  // namespace

void follow_physically(const agent::EndpointSpec& spec, Exchange& exchange, WalSink& sink) {
  PhysicalFollower(spec, exchange, sink).run();
}

}  // namespace helium::follower
