#include "compute/agent/standby/replica_wal.h"

#include <fmt/format.h>
#include <poll.h>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "compute/agent/standby/primary_link.h"
#include "common/io/durable_file.h"
#include "common/pg/wal/wal_position.h"
#include "common/redo/side_effects.h"
#include "common/redo/xact_record.h"

namespace helium::agent {
namespace {

constexpr Timeout kReplicaPollInterval{200};
constexpr Timeout kSafekeeperPollInterval{500};
// The standby's lease covers the LSN at which it was reading pages this many seconds ago, not just the current LSN.
// Page requests that are still in flight may name those earlier LSNs.
constexpr std::chrono::seconds kLeaseLag{60};
// With more WAL than this to replay, a checkpoint is requested from the primary.
constexpr uint64_t kReplayedAtStartBytes = uint64_t{8} << 20;

bool is_xlog_record(const pg::DecodedRecord& record, uint8_t op) {
  return record.rmgr == static_cast<uint8_t>(pg::Rmgr::kXlog) && record.op() == op;
}

bool may_remove_blocks(const pg::DecodedRecord& record, int pg_version) {
  const auto rmgr = static_cast<pg::Rmgr>(record.rmgr);
  if (!redo::is_xact_end(record))
    return rmgr == pg::Rmgr::kDbase || (rmgr == pg::Rmgr::kSmgr && record.op() == redo::kSmgrTruncate);
  const Result<redo::XactEnd> end = redo::parse_xact_end(record, pg_version);
  return !end || !end->dropped_rels.empty();
}

// Returns `limits` (max_connections etc.). If the record is an XLOG_PARAMETER_CHANGE, each limit is first raised to the
// primary's new value, because a standby's value must not be lower.
Result<pg::ServerLimits> limits_after(const pg::DecodedRecord& record, const pg::ServerLimits& limits) {
  if (!is_xlog_record(record, redo::kXlogParameterChange)) return limits;
  HELIUM_ASSIGN(pg::ServerLimits raised, pg::decode_server_limits(record.main_data));
  for (size_t i = 0; i < raised.size(); ++i) raised[i] = std::max(raised[i], limits[i]);
  return raised;
}

// Returns a lower bound for the xmin of every snapshot taken after this checkpoint, as epoch << 32 | xid.
uint64_t oldest_xmin_after(const pg::Checkpoint& checkpoint) {
  if (checkpoint.oldest_active_xid == 0) return checkpoint.next_full_xid;
  return checkpoint.next_full_xid - (static_cast<uint32_t>(checkpoint.next_full_xid) - checkpoint.oldest_active_xid);
}

}  // namespace

// ---- Start

void ReplicaWal::set_startup_wait(std::optional<StorageWait> wait) {
  const MutexLock lock(mutex_);
  startup_wait_ = std::move(wait);
}

Status ReplicaWal::claim() {
  HELIUM_TRY(peers_.check_histories_agree());
  set_startup_wait(StorageWait{"a safekeeper", "no safekeeper responds", 0});
  for (peers_.poll_safekeepers(); peers_.wal_service().responding.empty(); peers_.poll_safekeepers()) {
    if (!sleep_unless_stopped(stop_.get_token(), kReplicaPollInterval))
      return fail(ErrorCode::kCanceled, "the compute is stopping");
  }
  set_startup_wait(std::nullopt);
  tasks_.emplace_back(
      kSafekeeperPollInterval, PeriodicTask::FirstRun::kAfterInterval, [this] { peers_.poll_safekeepers(); },
      stop_.get_token());
  return {};
}

Result<wire::BootstrapReply> ReplicaWal::bootstrap_at_end(PageClient& client) {
  // Get the commit LSN from the primary too. Safekeepers learn the commit LSN slightly after the primary has confirmed
  // the commit to its client, and the standby should start with every confirmed commit.
  if (const auto primary = peers_.find_primary()) peers_.advance_commit_lsn(primary->commit_lsn);
  const Peers::WalService wal = peers_.wal_service();
  // This request waits until the pageserver has ingested WAL up to the commit LSN. It may fail with kInvalid, because a
  // compute cannot start at every record end. The lease below returns the last LSN at which one can, and the request is
  // then repeated for that LSN.
  Result<wire::BootstrapReply> at_end = request_bootstrap(
      client, spec_, wal.commit_lsn, wal.responding.empty() ? "" : to_string(wal.responding.front().wal));
  if (!at_end && at_end.error().code != ErrorCode::kInvalid) return at_end;
  HELIUM_ASSIGN(const Lsn leased, lease_.acquire(wal.commit_lsn, stop_.get_token()));
  if (at_end && at_end->lsn == leased) return at_end;
  return request_bootstrap(client, spec_, std::max(leased, wal.start_lsn), "");
}

Result<wire::BootstrapReply> ReplicaWal::bootstrap(PageClient& client) {
  HELIUM_ASSIGN(wire::BootstrapReply reply, bootstrap_at_end(client));
  const bool is_long_replay = reply.lsn > reply.checkpoint.redo + kReplayedAtStartBytes;
  if (const auto primary = is_long_replay ? peers_.find_primary() : std::nullopt) {
    set_startup_wait(StorageWait{"a checkpoint", primary->describe(), 0});
    const Status checkpointed = request_checkpoint(*primary, spec_.name, stop_.get_token());
    if (!checkpointed)
      log::info("could not get a new checkpoint from the primary, so replay begins at an earlier one",
                {{"error", checkpointed.error()}});
    set_startup_wait(std::nullopt);
    HELIUM_ASSIGN(reply, bootstrap_at_end(client));
  }
  start_lsn_ = reply.lsn.bytes();
  system_identifier_ = reply.system_identifier;
  HELIUM_ASSIGN(const pg::ControlFile control, pg::ControlFile::parse(reply.control_file, spec_.pg_version));
  recovery_.limits = control.limits();
  const Peers::WalService wal = peers_.wal_service();
  replay_from_lsn_ = std::max(pg::as_record_end(reply.checkpoint.redo), wal.start_lsn);
  // If the timeline has no WAL of its own, no primary has ever run on it, and there is no checkpoint to search for. The
  // first primary will generate the same initial checkpoint record as this standby does.
  if (reply.lsn == wal.start_lsn) return reply;
  if (Status found = find_checkpoint(reply.checkpoint.redo, wal.commit_lsn); !found) {
    return fail(found.error().code,
                fmt::format("could not read the WAL from the last checkpoint at {}: {}", to_string(replay_from_lsn_),
                            found.error().message),
                "Start the branch's primary to create a new checkpoint.");
  }
  return reply;
}

// Scans the WAL up to `upto` for the checkpoint with this redo position. Also collects the limits of all primaries in
// that range and the last record that removes blocks.
Status ReplicaWal::find_checkpoint(Lsn redo, Lsn upto) {
  scan_.emplace(spec_.pg_version);
  const auto scan_record = [&](const pg::WalRecordView& record) -> Status {
    HELIUM_TRY(pg::decode_record(record.bytes, spec_.pg_version, decoded_));
    if (record.start_lsn == pg::wal_record_start_after(pg::as_record_end(redo))) {
      first_record_.assign(record.bytes.begin(), record.bytes.end());
    }
    if (record.end_lsn <= start_lsn()) HELIUM_TRY(scan_->observe(decoded_));
    HELIUM_ASSIGN(recovery_.limits, limits_after(decoded_, recovery_.limits));
    if (record.end_lsn <= start_lsn() && may_remove_blocks(decoded_, spec_.pg_version))
      last_removal_lsn_ = record.end_lsn;
    if (decoded_.rmgr == static_cast<uint8_t>(pg::Rmgr::kXact) && redo::xact_op(decoded_.info) == redo::kXactPrepare)
      recovery_.prepared_xids.insert(decoded_.xid);
    if (!is_xlog_record(decoded_, redo::kXlogCheckpointShutdown) &&
        !is_xlog_record(decoded_, redo::kXlogCheckpointOnline))
      return {};
    HELIUM_ASSIGN(const pg::Checkpoint checkpoint, pg::decode_checkpoint(decoded_.main_data, spec_.pg_version));
    if (checkpoint.redo == redo) recovery_.checkpoint = {record.start_lsn, checkpoint};
    return {};
  };
  CommittedWalReader source(spec_, peers_, replay_from_lsn_);
  pg::WalStreamDecoder decoder(replay_from_lsn_, spec_.pg_version);
  while (source.position() < upto) {
    if (stop_.stop_requested()) return fail(ErrorCode::kCanceled, "the compute is stopping");
    HELIUM_ASSIGN(const ByteView wal, source.next());
    if (!wal.empty()) {
      HELIUM_TRY(visit_records(decoder, wal, scan_record));
      continue;
    }
    const std::string remaining = fmt::format("{} MB remaining", (upto - source.position()) >> 20);
    set_startup_wait(
        StorageWait{"WAL", source.safekeeper_id() != 0 ? remaining : source.last_error(), source.position().bytes()});
    pollfd more{source.fd(), POLLIN, 0};
    ::poll(&more, 1, static_cast<int>(kReplicaPollInterval.count()));
  }
  set_startup_wait(std::nullopt);
  if (!recovery_.checkpoint) return fail(ErrorCode::kCorrupt, "the checkpoint record was not found");
  return {};
}

// Returns an empty prologue if PostgreSQL needs none.
Result<ReplayPrologue> ReplicaWal::prepare_prologue() {
  if (!recovery_.checkpoint || first_record_.empty()) return ReplayPrologue();
  std::error_code error;
  for (std::filesystem::directory_iterator it(std::filesystem::path(kPgdata) / "pg_twophase", error), end;
       !error && it != end; it.increment(error)) {
    HELIUM_ASSIGN(const Bytes state, read_file(it->path()));
    HELIUM_TRY(scan_->add_prepared(state));
  }
  if (error) return fail_errno("list pg_twophase", error.value());
  PrimarySubtrans subtrans(peers_, spec_.name, stop_.get_token());
  const pg::Checkpoint& checkpoint = recovery_.checkpoint->content;
  open_transactions_ = scan_->finish(checkpoint, [&](uint32_t segment) { return subtrans.read(segment); });
  scan_.reset();
  if (!open_transactions_) return ReplayPrologue();
  HELIUM_ASSIGN(ReplayPrologue prologue,
                build_replay_prologue(*open_transactions_, checkpoint, std::move(first_record_), system_identifier_,
                                      spec_.pg_version));
  HELIUM_TRY(begin_replay_with(kPgdata, prologue.checkpoint, start_lsn(), spec_.pg_version));
  log::info("replay begins with a prologue", {{"open_transactions", uint64_t{open_transactions_->subxids.size()}},
                                              {"bytes", uint64_t{prologue.wal.size()}}});
  return prologue;
}

Status ReplicaWal::start(const LocalFiles& files, vfs::CacheServer& cache, PageClient& client) {
  cache_ = &cache;
  const uint64_t distance_bytes = std::max(cache.metrics().budget_bytes / 2, WalRelay::kAheadBytes);
  limits_ = files.limits();
  if (!recovery_.checkpoint) synthetic_end_lsn_ = files.checkpoint().end_lsn;
  HELIUM_ASSIGN(ReplayPrologue prologue, prepare_prologue());
  const pg::Checkpoint& checkpoint =
      recovery_.checkpoint ? recovery_.checkpoint->content : files.checkpoint().checkpoint;
  relay_ = std::make_unique<WalRelay>(
      spec_, peers_,
      WalRelay::Options{
          .system_identifier = system_identifier_,
          .from_lsn = replay_from_lsn_,
          .consistent_lsn = start_lsn(),
          .on_record = [this](const pg::WalRecordView& record) { return check_record(record); },
          .may_send = [this, distance_bytes,
                       &client](Lsn lsn) { return is_near_pageserver(lsn, distance_bytes, client); },
          .prologue = std::move(prologue),
          .first_feedback = encode_feedback(files.settings().sends_feedback ? oldest_xmin_after(checkpoint) : 0),
      });
  HELIUM_TRY(relay_->listen());
  read_history_.record(LsnHistory::Clock::now(), start_lsn());
  is_started_ = true;
  const std::stop_token stop = stop_.get_token();
  relay_thread_ = std::jthread([this, stop] {
    if (const Status status = relay_->run(stop); !status) request_restart(status.error());
  });
  using enum PeriodicTask::FirstRun;
  tasks_.emplace_back(kReplicaPollInterval, kAfterInterval, [this] { renew_lease(); }, stop);
  tasks_.emplace_back(kReplicaPollInterval, kImmediately, [this] { send_feedback(); }, stop);
  tasks_.emplace_back(
      kReplicaPollInterval, kAfterInterval, [this] { progress(); }, stop);  // progress() samples the lag.
  return {};
}

// ---- Following the WAL

// Rejects a record that PostgreSQL must not replay. For example, PostgreSQL would pause forever at a record that raises
// a limit above its own setting.
Status ReplicaWal::check_record(const pg::WalRecordView& record) {
  HELIUM_TRY(pg::decode_record(record.bytes, spec_.pg_version, decoded_));
  if (open_transactions_ && record.end_lsn > start_lsn()) {
    HELIUM_TRY(open_transactions_->check_commit(decoded_, spec_.pg_version));
  }
  HELIUM_ASSIGN(const pg::ServerLimits needed, limits_after(decoded_, limits_));
  for (size_t i = 0; i < needed.size(); ++i) {
    if (needed[i] == limits_[i]) continue;
    return fail(ErrorCode::kInvalid,
                fmt::format("the primary has raised {} to {}", pg::kServerLimitNames[i], needed[i]));
  }
  return {};
}

// Returns true if `lsn` is at most `distance_bytes` ahead of the WAL that every shard has received. Replay is paused
// otherwise. Blocks that replay changes ahead of the pageserver cannot be evicted from the cache, and replay never
// waits for cache space, so without this limit those blocks would fill the disk.
bool ReplicaWal::is_near_pageserver(Lsn lsn, uint64_t distance_bytes, PageClient& client) {
  const Lsn pageserver_lsn = std::max({Lsn(pageserver_lsn_.load()), start_lsn(), client.received_by_all_lsn()});
  pageserver_lsn_ = pageserver_lsn.bytes();
  if (lsn > pageserver_lsn + distance_bytes / 2) client.request_progress({});
  is_throttled_ = lsn > pageserver_lsn + distance_bytes;
  return !is_throttled_;
}

void ReplicaWal::request_restart(const Error& reason) {
  if (!stop_.request_stop()) return;
  log::warn("the standby cannot continue replay, restarting it", {{"why", reason}});
  events_.on_restart_needed();
}

void ReplicaWal::renew_lease() {
  // Restart if the storage servers report different WAL histories. Replaying WAL of one history onto pages of another
  // would give wrong rows without an error.
  if (const Status agreement = peers_.check_histories_agree(); !agreement) return request_restart(agreement.error());
  const auto now = LsnHistory::Clock::now();
  read_history_.record(now, read_lsn());
  if (lease_.renew(read_history_.lsn_at(now - kLeaseLag))) return;
  // The older LSN can no longer be leased: its lease has expired, or was lost with a pageserver's disk before it was
  // uploaded. The pageserver may still retain the current read LSN, so try to lease that before restarting.
  if (const Status renewed = lease_.renew(read_history_.lsn_at(now)); !renewed) request_restart(renewed.error());
}

void ReplicaWal::send_feedback() {
  const auto set_state = [this](std::string text) {
    const MutexLock lock(mutex_);
    if (text != feedback_) log::info("hot standby feedback", {{"state", text}});
    feedback_ = std::move(text);
    has_tried_feedback_ = true;
  };
  if (!feedback_has_xmin(relay_->state().feedback)) return set_state("off");
  const std::optional<Peers::Primary> primary = peers_.find_primary();
  if (!primary) return set_state("no primary is running");
  const std::string destination = primary->describe();
  const auto current = [this] {
    WalRelay::State state = relay_->state();
    return FeedbackToSend{std::move(state.feedback), state.replayed_lsn};
  };
  const Status forwarded = forward_feedback(*primary, spec_.name, current, stop_.get_token(), [&] {
    feedback_term_ = primary->term;
    set_state("sent to " + destination);
  });
  if (forwarded) return;
  set_state(fmt::format("could not be sent to {}: {}", destination, forwarded.error().message));
  // Back off, because the primary logs each refusal.
  if (forwarded.error().code == ErrorCode::kInvalid) sleep_unless_stopped(stop_.get_token(), std::chrono::seconds(2));
}

// ---- State

Lsn ReplicaWal::to_storage_lsn(Lsn local_lsn) const {
  return is_started_ && local_lsn <= synthetic_end_lsn_ ? start_lsn() : local_lsn;
}

// Returns the higher of two reports of PostgreSQL's replay LSN. The walreceiver's report, received by the relay, is
// usually newer. The cache's value is also available while no walreceiver is running.
Lsn ReplicaWal::replayed_lsn() const {
  return is_started_ ? to_storage_lsn(std::max(relay_->replayed_lsn(), cache_->replayed_lsn())) : Lsn();
}

ReplicaWal::Progress ReplicaWal::progress() const {
  const WalRelay::State relay = is_started_ ? relay_->state() : WalRelay::State();
  Progress progress;
  progress.commit_lsn = peers_.wal_service().commit_lsn;
  progress.replayed_lsn = std::min(read_lsn(), progress.commit_lsn);
  progress.received_lsn = std::clamp(relay.received_lsn, progress.replayed_lsn, progress.commit_lsn);
  progress.safekeeper_id = relay.safekeeper_id;
  progress.feedback_xmin = feedback_xmin(relay.feedback);
  progress.feedback_term = feedback_term_;
  const MutexLock lock(mutex_);
  const auto now = LsnHistory::Clock::now();
  commit_history_.record(now, progress.commit_lsn);
  progress.lag = commit_history_.time_since_exceeded(progress.replayed_lsn, now);
  progress.feedback = feedback_;
  return progress;
}

std::vector<StorageWait> ReplicaWal::waits() const {
  std::vector<StorageWait> waits = lease_.waits();
  if (!is_started_) {
    const MutexLock lock(mutex_);
    if (startup_wait_) waits.push_back(*startup_wait_);
    return waits;
  }
  const WalRelay::State relay = relay_->state();
  const Lsn replayed = std::max(relay.replayed_lsn, replay_from_lsn_);
  if (is_throttled_) {
    waits.push_back({"the pageserver", "replay is too far ahead of it", pageserver_lsn_.load()});
  } else if (relay.safekeeper_id == 0) {
    waits.push_back({"WAL", relay.error, 0});
  } else if (!is_ready_ && replayed < start_lsn()) {
    waits.push_back({"replay", fmt::format("{} MB remaining", (start_lsn() - replayed) >> 20), replayed.bytes()});
  } else if (!is_ready_) {
    waits.push_back({"a first snapshot", "PostgreSQL does not accept connections yet", 0});
  }
  return waits;
}

}  // namespace helium::agent
