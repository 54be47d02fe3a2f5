#include "compute/vfs/eviction/cache_keeper.h"

#include <fmt/format.h>
#include <signal.h>

#include "common/base/log.h"

namespace helium::vfs {
namespace {

using std::chrono::milliseconds;

constexpr milliseconds kHurried{10}, kStressed{20}, kBusy{100}, kIdle{1000};
constexpr milliseconds kNotAtAll = std::chrono::hours(24);
constexpr size_t kUnservedMax = 4096;
constexpr int kPausePerCount = 100;  // The pause between two counts, as a multiple of the time that a count took.
constexpr int kPausePerFold = 10;

// Formats a virtual transaction id as pg_locks does.
std::string virtual_xid(uint64_t running) { return running == 0 ? "" : fmt::format("{}/{}", running >> 32, running & UINT32_MAX); }

}  // namespace

void CacheKeeper::start(PageSource* source) {
  source_ = source;
  asked_at_ = Clock::now();
  thread_ = std::thread([this] { run(); });
}

void CacheKeeper::stop() {
  if (!thread_.joinable()) return;
  stopping_.store(true);
  arena_.block_slots().call_keeper();
  thread_.join();
  if (answers_.valid()) answers_.wait();
}

void CacheKeeper::run() {
  const std::atomic<uint32_t>& bell = arena_.block_slots().head().bell;
  for (uint32_t rung = bell.load(); !stopping_.load(); rung = bell.load()) {
    const Clock::time_point now = Clock::now();
    take_sample();
    advance(now);
    room_.keep_slots_free();
    ask_for_files();
    evictor_.fold_if_due();
    if (now >= house_at_) keep_house(now);
    const milliseconds interval = sample_interval(now);
    // Each sample costs a WAL flush, so the number of outstanding samples stays small even when writers are waiting.
    if (now - asked_at_ >= (clock_.unserved() < 2 ? interval : std::max(interval, kBusy))) ask_for_sample(now);
    const milliseconds pause = std::min(interval, clock_.unserved() == 0 ? kIdle : kBusy / 2);
    futex_wait(bell, rung, static_cast<uint32_t>(std::chrono::microseconds(pause).count()));
  }
}

// --- The write clock ---

milliseconds CacheKeeper::sample_interval(Clock::time_point now) {
  if (const uint64_t waits = room_.waits(); std::exchange(waits_, waits) != waits) waited_at_ = now;
  if (const uint64_t evicted = evictor_.evicted(); std::exchange(evicted_, evicted) != evicted) is_wanted_ = true;
  is_wanted_ |= evictor_.wants_horizon();
  if (now - waited_at_ < kBusy) return kHurried;
  if (options_.stress) return kStressed;
  if (is_wanted_) return kBusy;
  const bool fills_up = file_.size() > room_.budget() / 2 || arena_.header().disk_full.load() != 0;
  return in_recovery_ || is_asking_ || fills_up ? kIdle : kNotAtAll;
}

void CacheKeeper::ask_for_sample(Clock::time_point now) {
  if (clock_.unserved() >= kUnservedMax) return;
  const bool asks_again = std::exchange(is_asking_, true);
  if (!asks_again) arena_.header().epoch.store(++epoch_);
  if (!asks_again && epoch_ == logged_below_ + 1) room_.expect_horizon(now + options_.patience);
  asked_at_ = now;
  is_wanted_ = false;
  for (const std::atomic<uint32_t>& runner : arena_.header().errand_pids)
    if (const auto pid = static_cast<pid_t>(runner.load()); pid > 1 && kill(pid, SIGURG) == 0 && !asks_again) break;
}

void CacheKeeper::take_sample() {
  const Sample& sample = arena_.sample();
  if (!is_asking_ || sample.epoch.load() != epoch_) return;
  is_asking_ = false;
  const std::vector<uint64_t> running(sample.running, sample.running + std::min(sample.count.load(), kProcessSlots));
  // If replay is stuck inside a record, it may be waiting for the very query that waits for cache space.
  const bool replay_stands = in_recovery_ && !running.empty() && sample.lsn.load() == replayed_lsn_.load();
  if (replay_stands && clock_.unserved() == 0) room_.expect_horizon(Clock::now());
  clock_.add_sample(epoch_, running, Lsn(sample.lsn.load()), sample.oldest_xid.load());
  in_recovery_ = sample.oldest_xid.load() == 0;
  if (in_recovery_) replayed_lsn_.store(sample.lsn.load());
  oldest_running_.store(in_recovery_ ? 0 : clock_.oldest_running());
  ++samples_;
}

void CacheKeeper::advance(Clock::time_point now) {
  const std::optional<Horizon> horizon = clock_.advance([this](Lsn lsn) { return source_->serves(lsn); });
  if (!horizon) return;
  evictor_.advance(*horizon);
  if (std::exchange(logged_below_, horizon->logged_below) != horizon->logged_below)
    room_.expect_horizon(logged_below_ == epoch_ ? Clock::time_point::max() : now + options_.patience);
  if (options_.stress) options_.stress();
  ++horizons_;
}

// Checks whether storage has locally created files. Storage may respond from a later LSN than the horizon, while a
// fetch only requires the horizon. So a positive response takes effect only once the horizon includes a sample taken
// after it.
void CacheKeeper::ask_for_files() {
  if (answers_.valid()) {
    if (answers_.wait_for(milliseconds(0)) != std::future_status::ready) return;
    stored_files_ = answers_.get();
    stored_epoch_ = epoch_;
  }
  if (!stored_files_.empty() && !epoch_before(stored_epoch_, logged_below_)) {
    is_wanted_ = true;
    return;
  }
  for (const EntryRef file : std::exchange(stored_files_, {})) evictor_.note_stored(file, true);
  std::vector<Arena::Named> files = evictor_.files_in_doubt();
  if (files.empty()) return;
  answers_ = std::async(std::launch::async, [this, files = std::move(files)] {
    std::vector<EntryRef> stored;
    for (const auto& [ref, key] : files) {
      if (stopping_.load()) break;
      const Result<ForkSizes> sizes = source_->rel_info(key.spcnode, key.dbnode, key.relnode, evictor_.horizon_lsn());
      if (sizes && key.sub < sizes->size() && (*sizes)[key.sub].value_or(0) > first_blkno(key)) stored.push_back(ref);
      else evictor_.note_stored(ref, false);
    }
    return stored;
  });
}

// --- Periodic maintenance ---

void CacheKeeper::keep_house(Clock::time_point now) {
  house_at_ = now + kIdle;
  if (const Status written = file_.check_write_back(); !written) {
    log::error("restarting PostgreSQL because a write to the cache failed", {{"error", written.error()}});
    options_.on_damaged();
  }
  if (now >= count_at_ && (file_.size() > room_.budget() || evictor_.census().staying() > room_.budget() / 4)) {
    const Clock::time_point began = Clock::now();
    evictor_.count();
    count_at_ = began + kPausePerCount * (Clock::now() - began);
  }
  // A full arena admits no blocks, so none are evicted and fold_if_due() would never trigger.
  if (now >= fold_at_ && arena_.percent_used() >= 90) {
    const Clock::time_point began = Clock::now();
    evictor_.fold();
    fold_at_ = began + kPausePerFold * (Clock::now() - began);
  }
  tell_log();
}

void CacheKeeper::tell_log() {
  CacheMetrics now;
  add_metrics(now);
  const bool is_over = now.size_bytes > now.budget_bytes + (was_over_budget_ ? 0 : now.budget_bytes / 8);
  if (is_over && !was_over_budget_) {
    log::warn("the cache grows beyond its budget because some blocks cannot be evicted",
              {{"budget_bytes", now.budget_bytes},
               {"unlogged_bytes", now.staying_bytes[0]},
               {"maps_bytes", now.staying_bytes[1]},
               {"kept_bytes", now.staying_bytes[2]},
               {"held_bytes", now.staying_bytes[3]},
               {"oldest_virtualxid", now.oldest_virtual_xid},
               {"unstored_bytes", now.unstored_bytes},
               {"waits_for", !now.is_stalled          ? ""
                             : clock_.unserved() == 0 ? "PostgreSQL's WAL writer, or replay"
                                                      : "storage"}});
  }
  if (!is_over && was_over_budget_) log::info("the cache is within its budget again", {{"budget_bytes", now.budget_bytes}});
  was_over_budget_ = is_over;
  // With a full arena, reads of untouched blocks fail. A restart empties the arena.
  if (const uint32_t percent = arena_.percent_used(); percent >= arena_warning_percent_) {
    arena_warning_percent_ = percent + 5;
    log::warn("the cache's shared memory is filling up; restart the endpoint before it is full",
              {{"percent", percent}, {"bytes", arena_.bytes_used()}});
  }
}

void CacheKeeper::add_metrics(CacheMetrics& metrics) const {
  const Census census = evictor_.census();
  const uint64_t size = file_.size();
  metrics.budget_bytes = uint64_t{room_.budget()} * kBlockSize;
  metrics.size_bytes = size * kBlockSize;
  metrics.present_bytes = (size - std::min<uint64_t>(size, arena_.block_slots().free())) * kBlockSize;
  for (size_t i = 0; i < census.stay.size(); ++i) metrics.staying_bytes[i] = uint64_t{census.stay[i]} * kBlockSize;
  metrics.unstored_bytes = uint64_t{census.soon} * kBlockSize;
  metrics.is_stalled = room_.is_stalled();
  metrics.oldest_virtual_xid = virtual_xid(oldest_running_.load());
  metrics.blocks_evicted = evictor_.evicted();
  metrics.blocks_evicted_unsettled = evictor_.evicted_unsettled();
  metrics.blocks_carried = evictor_.evicted_carried();
  metrics.residue_bytes = residues_.bytes();
  metrics.room_waits = room_.waits();
  metrics.horizons = horizons_.load();
  metrics.samples = samples_.load();
  metrics.chunks_folded = evictor_.chunks_folded();
}

}  // namespace helium::vfs
