#include "compute/vfs/eviction/eviction_thread.h"

#include <fmt/format.h>
#include <signal.h>

#include "common/base/log.h"

namespace helium::vfs {
namespace {

using std::chrono::milliseconds;

constexpr milliseconds kUrgentInterval{10}, kStressInterval{20}, kBusyInterval{100}, kIdleInterval{1000};
constexpr milliseconds kNeverInterval = std::chrono::hours(24);
constexpr size_t kMaxPendingSamples = 4096;
// The pause between two calls of Evictor::recount(), as a multiple of the time that the last one took.
constexpr int kPausePerCount = 100;
constexpr int kPausePerFold = 10;

// Formats a virtual transaction id as pg_locks does.
std::string virtual_xid(uint64_t running) {
  return running == 0 ? "" : fmt::format("{}/{}", running >> 32, running & UINT32_MAX);
}

}  // namespace

void EvictionThread::start(PageSource* source) {
  source_ = source;
  sample_requested_at_ = Clock::now();
  thread_ = std::thread([this] { run(); });
}

void EvictionThread::stop() {
  if (!thread_.joinable()) return;
  stopping_.store(true);
  arena_.block_slots().wake_eviction_thread();
  thread_.join();
  if (storage_check_.valid()) storage_check_.wait();
}

void EvictionThread::run() {
  const std::atomic<uint32_t>& wakeup_seq = arena_.block_slots().head().wakeup_seq;
  for (uint32_t last_seq = wakeup_seq.load(); !stopping_.load(); last_seq = wakeup_seq.load()) {
    const Clock::time_point now = Clock::now();
    collect_sample();
    advance_horizon(now);
    disk_space_.keep_slots_free();
    check_files_in_storage();
    evictor_.fold_if_due();
    if (now >= next_maintenance_) run_maintenance(now);
    const milliseconds interval = sample_interval(now);
    // Each sample of the running transactions (write_clock.h) costs a WAL flush. So once two samples are waiting for
    // storage to catch up, request further ones at most every kBusyInterval, even if writers are waiting for space.
    if (now - sample_requested_at_ >= (clock_.pending_samples() < 2 ? interval : std::max(interval, kBusyInterval)))
      request_sample(now);
    const milliseconds pause = std::min(interval, clock_.pending_samples() == 0 ? kIdleInterval : kBusyInterval / 2);
    futex_wait(wakeup_seq, last_seq, static_cast<uint32_t>(std::chrono::microseconds(pause).count()));
  }
}

// --- The write clock ---

milliseconds EvictionThread::sample_interval(Clock::time_point now) {
  if (const uint64_t waits = disk_space_.waits(); std::exchange(waits_, waits) != waits) last_wait_at_ = now;
  if (const uint64_t evicted = evictor_.evicted(); std::exchange(evicted_, evicted) != evicted) needs_sample_ = true;
  needs_sample_ |= evictor_.needs_newer_horizon();
  if (now - last_wait_at_ < kBusyInterval) return kUrgentInterval;
  if (options_.stress) return kStressInterval;
  if (needs_sample_) return kBusyInterval;
  const bool is_filling_up = file_.size() > disk_space_.budget() / 2 || arena_.header().disk_full.load() != 0;
  return in_recovery_ || is_sample_pending_ || is_filling_up ? kIdleInterval : kNeverInterval;
}

void EvictionThread::request_sample(Clock::time_point now) {
  if (clock_.pending_samples() >= kMaxPendingSamples) return;
  const bool is_repeat = std::exchange(is_sample_pending_, true);
  if (!is_repeat) arena_.header().epoch.store(++epoch_);
  if (!is_repeat && epoch_ == logged_below_ + 1) disk_space_.set_horizon_deadline(now + options_.stall_timeout);
  sample_requested_at_ = now;
  needs_sample_ = false;
  for (const std::atomic<uint32_t>& runner : arena_.header().task_runner_pids)
    if (const auto pid = static_cast<pid_t>(runner.load()); pid > 1 && kill(pid, SIGURG) == 0 && !is_repeat) break;
}

void EvictionThread::collect_sample() {
  const Sample& sample = arena_.sample();
  if (!is_sample_pending_ || sample.epoch.load() != epoch_) return;
  is_sample_pending_ = false;
  const std::vector<uint64_t> running(sample.running, sample.running + std::min(sample.count.load(), kProcessSlots));
  // Replay on a standby that is stuck inside a record may be waiting for a query, which in turn waits for cache space
  // that only further replay can free. To avoid that deadlock, set the deadline for such waits to now, so that the
  // cache grows instead.
  const bool is_replay_stuck = in_recovery_ && !running.empty() && sample.lsn.load() == replayed_lsn_.load();
  if (is_replay_stuck && clock_.pending_samples() == 0) disk_space_.set_horizon_deadline(Clock::now());
  clock_.add_sample(epoch_, running, Lsn(sample.lsn.load()), sample.oldest_xid.load());
  in_recovery_ = sample.oldest_xid.load() == 0;
  if (in_recovery_) replayed_lsn_.store(sample.lsn.load());
  oldest_running_.store(in_recovery_ ? 0 : clock_.oldest_running());
  ++samples_;
}

void EvictionThread::advance_horizon(Clock::time_point now) {
  const std::optional<Horizon> horizon = clock_.advance([this](Lsn lsn) { return source_->can_serve(lsn); });
  if (!horizon) return;
  evictor_.advance(*horizon);
  if (std::exchange(logged_below_, horizon->logged_below) != horizon->logged_below)
    disk_space_.set_horizon_deadline(logged_below_ == epoch_ ? Clock::time_point::max() : now + options_.stall_timeout);
  if (options_.stress) options_.stress();
  ++horizons_;
}

// Checks whether storage has the files that this compute created, so that their blocks can be evicted. An evicted block
// is fetched again at the LSN of the write clock's horizon (write_clock.h), but storage's response to this check may
// reflect a later LSN. So a file counts as stored only once the horizon has advanced to a sample that was taken after
// the response.
void EvictionThread::check_files_in_storage() {
  if (storage_check_.valid()) {
    if (storage_check_.wait_for(milliseconds(0)) != std::future_status::ready) return;
    stored_files_ = storage_check_.get();
    stored_epoch_ = epoch_;
  }
  if (!stored_files_.empty() && !epoch_before(stored_epoch_, logged_below_)) {
    needs_sample_ = true;
    return;
  }
  for (const EntryRef file : std::exchange(stored_files_, {})) evictor_.record_storage_check(file, true);
  std::vector<Arena::KeyedEntry> files = evictor_.files_to_check();
  if (files.empty()) return;
  storage_check_ = std::async(std::launch::async, [this, files = std::move(files)] {
    std::vector<EntryRef> stored;
    for (const auto& [ref, key] : files) {
      if (stopping_.load()) break;
      const Result<ForkSizes> sizes = source_->rel_info(key.spcnode, key.dbnode, key.relnode, evictor_.horizon_lsn());
      if (sizes && key.sub < sizes->size() && (*sizes)[key.sub].value_or(0) > first_blkno(key))
        stored.push_back(ref);
      else
        evictor_.record_storage_check(ref, false);
    }
    return stored;
  });
}

// --- Periodic maintenance ---

void EvictionThread::run_maintenance(Clock::time_point now) {
  next_maintenance_ = now + kIdleInterval;
  if (const Status written = file_.check_write_back(); !written) {
    log::error("restarting PostgreSQL because a write to the cache failed", {{"error", written.error()}});
    options_.on_damaged();
  }
  if (now >= next_count_ &&
      (file_.size() > disk_space_.budget() || evictor_.sweep_stats().unevictable() > disk_space_.budget() / 4)) {
    const Clock::time_point start_time = Clock::now();
    evictor_.recount();
    next_count_ = start_time + kPausePerCount * (Clock::now() - start_time);
  }
  // Free the arena memory of evicted blocks (chunk_folding.h). fold_if_due() does that only after many evictions, which
  // never come if the arena is too full to cache any new block.
  if (now >= next_fold_ && arena_.percent_used() >= 90) {
    const Clock::time_point start_time = Clock::now();
    evictor_.fold();
    next_fold_ = start_time + kPausePerFold * (Clock::now() - start_time);
  }
  log_warnings();
}

void EvictionThread::log_warnings() {
  CacheMetrics metrics;
  add_metrics(metrics);
  // A cache is normally above its share of the machine's budget for a while after that share has fallen.
  metrics.budget_bytes = uint64_t{disk_space_.own_budget()} * kBlockSize;
  const bool is_over_budget =
      metrics.size_bytes > metrics.budget_bytes + (was_over_budget_ ? 0 : metrics.budget_bytes / 8);
  if (is_over_budget && !was_over_budget_) {
    log::warn("the cache grows beyond its budget because some blocks cannot be evicted",
              {{"budget_bytes", metrics.budget_bytes},
               {"unlogged_bytes", metrics.unevictable_bytes[0]},
               {"maps_bytes", metrics.unevictable_bytes[1]},
               {"kept_bytes", metrics.unevictable_bytes[2]},
               {"used_bytes", metrics.unevictable_bytes[3]},
               {"oldest_virtualxid", metrics.oldest_virtual_xid},
               {"unstored_bytes", metrics.unstored_bytes},
               {"waits_for", !metrics.is_stalled             ? ""
                             : clock_.pending_samples() == 0 ? "PostgreSQL's WAL writer, or replay"
                                                             : "storage"}});
  }
  if (!is_over_budget && was_over_budget_)
    log::info("the cache is within its budget again", {{"budget_bytes", metrics.budget_bytes}});
  was_over_budget_ = is_over_budget;
  // The first access to a block may allocate its state in the arena, so it fails when the arena is full. A restart
  // empties the arena.
  if (const uint32_t percent = arena_.percent_used(); percent >= arena_warning_percent_) {
    arena_warning_percent_ = percent + 5;
    log::warn("the cache's shared memory is filling up; restart the endpoint before it is full",
              {{"percent", percent}, {"bytes", arena_.bytes_used()}});
  }
}

void EvictionThread::add_metrics(CacheMetrics& metrics) const {
  const SweepStats stats = evictor_.sweep_stats();
  const uint64_t size = file_.size();
  metrics.budget_bytes = uint64_t{disk_space_.budget()} * kBlockSize;
  metrics.size_bytes = size * kBlockSize;
  metrics.present_bytes = (size - std::min<uint64_t>(size, arena_.block_slots().free())) * kBlockSize;
  for (size_t i = 0; i < stats.unevictable_by_reason.size(); ++i)
    metrics.unevictable_bytes[i] = uint64_t{stats.unevictable_by_reason[i]} * kBlockSize;
  metrics.unstored_bytes = uint64_t{stats.evictable_soon} * kBlockSize;
  metrics.is_stalled = disk_space_.is_stalled();
  metrics.oldest_virtual_xid = virtual_xid(oldest_running_.load());
  metrics.blocks_evicted = evictor_.evicted();
  metrics.blocks_evicted_unsettled = evictor_.evicted_unsettled();
  metrics.blocks_sent = evictor_.evicted_after_send();
  metrics.residue_bytes = residues_.bytes();
  metrics.space_waits = disk_space_.waits();
  metrics.horizons = horizons_.load();
  metrics.samples = samples_.load();
  metrics.chunks_folded = evictor_.chunks_folded();
}

}  // namespace helium::vfs
