#include "follower/logical/follow.h"

#include <ctime>
#include <thread>
#include <fmt/format.h>
#include "common/base/log.h"
#include "follower/logical/applier.h"
#include "follower/logical/preflight.h"
#include "follower/logical/publication.h"
#include "follower/logical/sequences.h"
#include "follower/logical/sync.h"
#include "follower/logical/watch.h"
#include "follower/logical/visibility.h"

namespace helium::follower::logical {
namespace {

using namespace std::chrono_literals;

constexpr int64_t kVerificationIntervalSeconds = 24 * 3600;
constexpr Clock::duration kBatchTime = 250ms, kIdleTime = 1s, kIdleCommitTime = 10s, kStaleCopyTime = 20s;
// After work that loads the source, the follower waits this many times as long before it repeats that work.
constexpr int kPauseFactor = 10;

constexpr const char* kPollSource =
    "PREPARE poll AS SELECT floor(extract(epoch FROM now()) * 1000)::bigint, pg_current_wal_flush_lsn(), pg_postmaster_start_time(), ";

struct SourceMoment {
  int64_t time = 0;  // In Unix milliseconds.
  Lsn lsn;
  std::string server_start, schema_version;
};

struct Batch {
  std::vector<uint32_t> xids;
  wire::SourceTimes times;
};

class LogicalFollower {
 public:
  explicit LogicalFollower(Context& context) : context_(context), state_(context.state) {}

  // Returns without an error when the options have changed.
  Status run() {
    HELIUM_TRY(connect());
    for (bool needs_sync = false;; needs_sync = true) {
      const wire::SourceOrder order = *context_.exchange.order();
      if (order.options != context_.order.options) return {};
      context_.order = order;
      HELIUM_TRY(create_publication(*context_.source, order));
      HELIUM_ASSIGN(const bool has_slot, has_usable_slot(context_));
      context_.must_disconnect = false;
      HELIUM_TRY(check_health(context_.exchange, order, !has_slot));
      HELIUM_ASSIGN(const SourceMoment now, poll_source());
      // After a restart, the server may have another history, as when it was restored from a disk snapshot.
      const bool verifies = now.server_start != state_.server_start || is_verification_due();
      if (needs_sync || !has_slot || verifies || now.schema_version != state_.schema_version || has_request(order))
        HELIUM_TRY(run_sync({.has_slot = has_slot, .verifies = verifies}, now));
      HELIUM_TRY(follow_until_sync());
      context_.stream.close();
      HELIUM_TRY(context_.target->execute("ROLLBACK"));
    }
  }

  // Returns how long to wait after an error. A sync that keeps failing must not load the source all the time.
  Clock::duration take_retry_delay() { return std::max<Clock::duration>(std::exchange(failed_sync_time_, {}), 500ms); }

 private:
  Status connect() {
    context_.order = *context_.exchange.order();
    HELIUM_ASSIGN(context_.source, open_source(context_.order.options));
    Session& source = *context_.source;
    if (!context_.order.system_id.empty()) {
      HELIUM_ASSIGN(SourceConnection replication,
                    SourceConnection::open(context_.order.options, {{"replication", "database"}}));
      HELIUM_ASSIGN(const auto system, replication.query_row("IDENTIFY_SYSTEM", 1));
      if (system[0] != context_.order.system_id)
        return fail(ErrorCode::kInvalid, "the source's address leads to another PostgreSQL cluster");
    }
    HELIUM_TRY(source.execute(kPollSource + schema_version_sql()));
    Result<SessionPointer> target = open_target(source, context_.admin);
    if (!target) return fail(std::move(target).error().context("open the database in Helium"));
    context_.target = std::move(*target);
    HELIUM_ASSIGN(state_, read_state(*context_.target));
    return {};
  }

  bool has_request(const wire::SourceOrder& order) const {
    return order.sync_request != 0 && order.sync_request != completed_request_;
  }

  bool is_verification_due() const { return std::time(nullptr) > state_.verified_at + kVerificationIntervalSeconds; }

  Result<SourceMoment> poll_source() {
    HELIUM_ASSIGN(const Row row, context_.source->query_one("EXECUTE poll"));
    HELIUM_ASSIGN(const Lsn lsn, parse_lsn(row.text(1)));
    return SourceMoment{row.number(0), lsn, row.text(2), row.text(3)};
  }

  bool has_seen(const std::vector<uint32_t>& xids) const {
    return std::ranges::all_of(xids, [&](uint32_t xid) { return polled_.sees(xid); });
  }

  // A commit is in the WAL before it becomes visible, for example while it waits for a synchronous standby.
  Status wait_until_visible(const std::vector<uint32_t>& xids) {
    for (const auto deadline = Clock::now() + 30s; Clock::now() < deadline; std::this_thread::sleep_for(20ms)) {
      HELIUM_ASSIGN(const Row row, context_.source->query_one("SELECT pg_current_snapshot()"));
      polled_ = Visibility(row.text(0));
      if (has_seen(xids)) return {};
    }
    return fail(ErrorCode::kTimeout, "a commit on the source is waiting for a synchronous standby");
  }

  Status run_sync(SyncOptions options, const SourceMoment& start) {
    const wire::SourceOrder& order = context_.order;
    const bool is_requested = has_request(order);
    options.source_time = start.time;
    options.is_final = is_requested && order.is_final_sync;
    options.verifies |= is_requested && !order.is_final_sync;
    const bool has_lost_slot = !options.has_slot && state_.position.is_valid();
    if (has_lost_slot && Clock::now() < next_new_slot_)
      return fail(ErrorCode::kUnavailable,
                  "the replication slot was lost again. Raise max_slot_wal_keep_size on the source");
    if (has_lost_slot) log::info("the replication slot is lost, so all tables are compared");
    if (!state_.position.is_valid())
      context_.exchange.update([](wire::SourceReport& report) { report.state = wire::FollowerState::kCopying; });
    // The snapshot has every commit only if nobody could write before it was taken.
    if (options.is_final) {
      HELIUM_ASSIGN(const Problems writers, find_writers(*context_.source));
      if (!writers.empty()) return complete_request(writers);
      HELIUM_ASSIGN(written_rows_, count_written_rows(*context_.source));
    }

    const auto started_at = Clock::now();
    Status done = sync(context_, options);
    // Only kInvalid means that a retry would fail too.
    if (!done && (!context_.source->last_error().sqlstate.empty() ||
                  (!context_.target->last_error().sqlstate.empty() && !was_rejected(*context_.target))))
      done.error().code = ErrorCode::kUnavailable;
    const Clock::duration time = Clock::now() - started_at;
    if (!done) failed_sync_time_ = done.error().code == ErrorCode::kInvalid ? time * kPauseFactor : time;
    HELIUM_TRY(done);
    const bool has_read_everything = options.verifies || !options.has_slot;
    next_stale_copy_ =
        Clock::now() + (has_read_everything ? kStaleCopyTime : std::max(kStaleCopyTime, time * kPauseFactor));
    if (has_lost_slot) next_new_slot_ = Clock::now() + time * kPauseFactor;

    HELIUM_ASSIGN(const Problems problems, options.is_final ? check_final_sync() : Problems());
    return is_requested ? complete_request(problems) : Status();
  }

  // Returns blockers if the source may have changed after the snapshot, and otherwise notes on what was not copied.
  Result<Problems> check_final_sync() {
    // The order matters: a session that has written is either still connected, or has reported its statistics.
    HELIUM_ASSIGN(Problems writers, find_writers(*context_.source));
    HELIUM_ASSIGN(const uint64_t written_rows, count_written_rows(*context_.source));
    HELIUM_ASSIGN(const SourceMoment now, poll_source());
    if (written_rows != written_rows_ || now.schema_version != state_.schema_version ||
        now.server_start != state_.server_start)
      writers.push_back({"late_write", wire::ProblemLevel::kBlocker,
                         "A session wrote to the source while Helium applied the last changes."});
    if (!writers.empty()) return writers;
    return find_omitted_contents(*context_.source);
  }

  // Returns the materialized views that can be read on the source, but not in the target.
  Result<std::string> list_unreadable_views(const Catalog& catalog) {
    std::vector<std::string> names;
    for (size_t id = 0; id < catalog.size(); ++id) {
      if (!catalog[id].has_detail("populated")) continue;
      HELIUM_ASSIGN(const Row view,
                    context_.target->query_one("SELECT relispopulated FROM pg_class WHERE oid = $1::regclass",
                                               {catalog.full_name(id)}));
      if (!view.boolean(0)) names.push_back(catalog.full_name(id));
    }
    return list_names(names);
  }

  Status complete_request(const Problems& problems) {
    cutover_problems_ = problems;
    completed_request_ = context_.order.sync_request;
    return {};
  }

  void report_problems(const Tables& tables, Problems problems, const std::string& unreadable_views) {
    for (wire::SourceProblem& problem : problems) problem.level = wire::ProblemLevel::kWarning;
    const auto add = [&](const char* id, const char* text, const std::string& names) {
      if (!names.empty()) problems.push_back({id, wire::ProblemLevel::kWarning, text + names + "."});
    };
    add("omitted_objects",
        "These objects are left out, because they need a superuser or a missing extension: ", state_.omitted);
    add("different_objects", "The definitions of these objects differ from those on the source: ", state_.different);
    add("unreadable_views",
        "These materialized views cannot be read, because their refresh failed in Helium: ", unreadable_views);
    std::vector<std::string> miscomputed;
    for (const auto& [oid, table] : tables)
      if (state_.is_miscomputed(oid)) miscomputed.push_back(table.name);
    add("generated_columns",
        "Helium computes other values than the source has stored for the generated columns of these tables: ",
        list_names(miscomputed));
    add("repaired_tables",
        "The last verification found other rows than on the source, and copied these tables again: ", state_.repaired);
    context_.exchange.update([&](wire::SourceReport& report) {
      std::erase_if(report.problems, std::not_fn(is_health_problem));
      for (const wire::SourceProblem& each : problems) report.problems.push_back(each);
      report.written_rows = written_rows_;
      report.cutover_problems = cutover_problems_;
      report.completed_sync = completed_request_;
    });
  }

  void report_position(Lsn position) {
    context_.exchange.update([&](wire::SourceReport& report) {
      report.state = wire::FollowerState::kFollowing;
      report.error.clear();
      report.commit_lsn = position;
      report.source_lsn = std::max(report.source_lsn, position);
      report.complete_until = std::max(report.complete_until, state_.complete_until);
    });
  }

  bool is_interrupted() const {
    const wire::SourceOrder order = *context_.exchange.order();
    return context_.must_disconnect || order.options != context_.order.options || has_request(order);
  }

  // Returns when a sync is needed. The target may then have changes that must not be committed.
  Status follow_until_sync() {
    HELIUM_ASSIGN(const Catalog catalog, stored_catalog(state_));
    const Tables tables = followed_tables(state_.tables, catalog);
    Sequences sequences;
    HELIUM_TRY(sequences.find(*context_.source, catalog));
    HELIUM_ASSIGN(const std::string unreadable_views, list_unreadable_views(catalog));
    report_problems(tables, table_problems(tables, sequences.unreadable(), context_.order.options), unreadable_views);
    HELIUM_ASSIGN(const wire::SourceCatalog roles, read_roles_and_database(*context_.target));
    context_.exchange.update([&](wire::SourceReport& report) { report.catalog = roles; });
    report_position(state_.position);
    Applier applier(*context_.target);
    bool has_stale_table = false;
    for (const auto& [oid, table] : tables) {
      if (!table.membership.empty()) applier.entries()[oid] = {&table};
      has_stale_table |= table.membership.empty() && table.is_readable;
    }
    const bool is_streaming = !has_stale_table || accepts(context_.order.options, kStaleTables);
    polled_ = {};
    next_begin_.reset();
    if (is_streaming) HELIUM_TRY(open_stream(context_));
    while (!is_interrupted() && !is_verification_due() && !(has_stale_table && Clock::now() > next_stale_copy_)) {
      HELIUM_ASSIGN(const bool has_same_schema, is_streaming ? apply_batch(applier, sequences) : wait_and_poll());
      if (!has_same_schema) break;
      HELIUM_TRY(refuse_early_cutover());
    }
    return {};
  }

  // The command repeats its request until the writers have stopped. The stream stays open, so that no backlog grows.
  Status refuse_early_cutover() {
    const wire::SourceOrder order = *context_.exchange.order();
    if (!has_request(order) || !order.is_final_sync) return {};
    HELIUM_ASSIGN(const Problems writers, find_writers(*context_.source));
    if (writers.empty()) return {};
    context_.exchange.update([&](wire::SourceReport& report) {
      report.cutover_problems = cutover_problems_ = writers;
      report.completed_sync = completed_request_ = order.sync_request;
    });
    return {};
  }

  Result<bool> wait_and_poll() {
    std::this_thread::sleep_for(kIdleTime);
    HELIUM_ASSIGN(const SourceMoment now, poll_source());
    return now.schema_version == state_.schema_version;
  }

  // Applies whole transactions for a short time. A batch ends at each full second of the source's clock, so that the
  // history has the state of that second.
  Result<Batch> read_batch(Applier& applier) {
    Stream& stream = context_.stream;
    const auto second_of = [](int64_t time) {
      return std::chrono::ceil<std::chrono::seconds>(std::chrono::microseconds(time));
    };
    Batch batch;
    const auto started_at = Clock::now();
    while (stream.is_in_transaction() ||
           Clock::now() < std::max(started_at + (batch.xids.empty() ? kIdleTime : kBatchTime), next_poll_)) {
      HELIUM_ASSIGN(Message message, next_begin_ ? *std::exchange(next_begin_, std::nullopt) : stream.next());
      if (message.kind == Message::kBegin) {
        if (batch.xids.empty()) {
          HELIUM_TRY(context_.target->execute("BEGIN"));
          batch.times.first = message.commit_time;
        } else if (second_of(message.commit_time) > second_of(batch.times.first)) {
          next_begin_ = std::move(message);
          break;
        }
        batch.xids.push_back(message.xid);
        batch.times.last = std::max(batch.times.last, message.commit_time);
      }
      HELIUM_TRY(applier.take(message));
      if (applier.has_failed_table() || (batch.xids.empty() && is_interrupted())) break;
    }
    return batch;
  }

  // Commits a batch only if the source's schema is unchanged after it, and otherwise returns false.
  Result<bool> apply_batch(Applier& applier, Sequences& sequences) {
    Session& target = *context_.target;
    HELIUM_ASSIGN(const Batch batch, read_batch(applier));
    if (applier.has_failed_table()) return false;
    const Lsn position = context_.stream.position();
    int64_t complete_until = std::max(batch.times.last / 1000, position >= last_poll_.lsn ? last_poll_.time : 0);
    Result<std::string> sequence_values;
    // One poll covers all batches of a backlog.
    if (!next_begin_ || !polled_.sees(next_begin_->xid) || !has_seen(batch.xids)) {
      if (next_begin_) std::this_thread::sleep_until(next_poll_);
      HELIUM_TRY(wait_until_visible(batch.xids));
      const auto polled_at = Clock::now();
      sequence_values = sequences.read_changes(*context_.source);
      HELIUM_ASSIGN(last_poll_, poll_source());
      next_poll_ = Clock::now() + std::min<Clock::duration>((Clock::now() - polled_at) * kPauseFactor, 5s);
      if (last_poll_.schema_version != state_.schema_version) return false;
      HELIUM_TRY(sequence_values);
      if (position >= last_poll_.lsn) complete_until = last_poll_.time;
    }
    HELIUM_TRY(applier.flush());
    if (applier.has_failed_table()) return false;

    if (batch.xids.empty())
      state_.complete_until = std::max(state_.complete_until, complete_until);
    else
      HELIUM_TRY(write_source_times(target, batch.times));
    if (!batch.xids.empty() || !sequence_values->empty() ||
        (position > state_.position && Clock::now() > committed_at_ + kIdleCommitTime)) {
      HELIUM_TRY(target.execute((batch.xids.empty() ? "BEGIN;" : "") + *sequence_values));
      HELIUM_TRY(commit_position(target, state_, position, complete_until));
      context_.stream.confirm(position);
      committed_at_ = Clock::now();
    }
    report_position(position);
    return true;
  }

  Context& context_;
  TargetState& state_;
  SourceMoment last_poll_;
  Visibility polled_;                  // The schema and the sequences were read after these transactions.
  std::optional<Message> next_begin_;  // It was received, and belongs to the next batch.

  uint64_t completed_request_ = 0, written_rows_ = 0;
  Problems cutover_problems_;
  Clock::time_point committed_at_, next_poll_, next_stale_copy_, next_new_slot_;
  Clock::duration failed_sync_time_{};
};

}  // namespace

void follow(Exchange& exchange, const Parameters& admin) {
  Context context{exchange, admin};
  std::thread([&] { watch_source(context); }).detach();
  LogicalFollower follower(context);
  for (std::string last_error;;) {
    const Status ended = follower.run();
    context.stream.close();
    context.source.reset();
    context.target.reset();
    if (ended) continue;
    const Error& error = ended.error();
    if (std::exchange(last_error, error.message) != error.message)
      log::info("following was interrupted", {{"why", error}});
    const bool is_final =
        context.order.needs_copy && !context.state.position.is_valid() && error.code == ErrorCode::kInvalid;
    exchange.update([&](wire::SourceReport& report) {
      report.state = is_final ? wire::FollowerState::kCopyFailed : wire::FollowerState::kConnecting;
      report.error = error.message.substr(0, 4000);
    });
    const auto retry_at = Clock::now() + follower.take_retry_delay();
    while ((is_final || Clock::now() < retry_at) && exchange.order()->options == context.order.options)
      std::this_thread::sleep_for(100ms);
  }
}

}  // namespace helium::follower::logical
