#include "pageserver/layer/store_writer.h"

#include <fmt/format.h>

#include "common/base/threads/mutex.h"
#include "pageserver/layer/compaction/version_filter.h"
#include "pageserver/layer/read_tier.h"

namespace helium::layer {

Status check_put(const Put& put) {
  const auto kind = static_cast<uint8_t>(put.kind);
  if (kind < static_cast<uint8_t>(ValueKind::kImage) || kind > static_cast<uint8_t>(ValueKind::kData)) {
    return fail(ErrorCode::kInvalid,
                fmt::format("could not write {}: unknown value kind {}", to_string(put.key), kind));
  }
  if (!put.will_init && put.kind != ValueKind::kRecord) {
    return fail(ErrorCode::kInvalid, fmt::format("could not write {}: a value of kind {} must have will_init set",
                                                 to_string(put.key), to_string(put.kind)));
  }
  if (put.bytes.size() > kValueSizeMax)
    return fail(ErrorCode::kInvalid, fmt::format("could not write {}: the value is too large", to_string(put.key)));
  if (!(put.key < Key::max())) return fail(ErrorCode::kInvalid, "could not write a value: the maximum key is reserved");
  return {};
}

StoreWriter::StoreWriter(StoreState& state, const StoreOptions& options, const std::atomic<bool>& stopping,
                         const Compactor& compactor)
    : state_(state),
      options_(options),
      stopping_(stopping),
      compactor_(compactor),
      last_write_lsn_(state.map()->index.disk_consistent_lsn),
      open_layer_(state.snapshot()->open.get()),
      frozen_lsn_(state.map()->index.disk_consistent_lsn),
      queued_metadata_(state.map()->index.metadata),
      flush_task_(options.scheduler ? &options.scheduler->flushes : nullptr, options.account,
                  state.map()->index.timeline_id, [this] { return flush_step(); }) {}

void StoreWriter::stop() {
  {
    const MutexLock lock(queue_mutex_);
    queue_changed_.notify_all();
  }
  flush_task_.stop();
  const MutexLock lock(flush_mutex_);  // waits for a flush that a caller runs on its own thread
}

Status StoreWriter::write(Lsn lsn, std::span<const Put> puts) {
  for (const Put& put : puts) HELIUM_TRY(check_put(put));
  const MutexLock lock(write_mutex_);
  if (lsn < last_write_lsn_ || lsn <= frozen_lsn_ || lsn == Lsn::max()) {
    return fail(ErrorCode::kInvalid,
                fmt::format("could not write at LSN {}: the last write was at {} and the last freeze at {}",
                            to_string(lsn), to_string(last_write_lsn_), to_string(frozen_lsn_)));
  }
  if (lsn <= state_.settled_lsn() && !std::ranges::all_of(puts, is_writable_after_settle, &Put::key))
    return fail(ErrorCode::kInvalid,
                fmt::format("could not write at LSN {}: the writes at that LSN were already declared complete",
                            to_string(lsn)));
  last_write_lsn_ = lsn;
  settle(Lsn(lsn.bytes() - 1));
  open_layer_->put(lsn, puts);
  return {};
}

void StoreWriter::prefetch(std::span<const uint64_t> key_hashes) {
  const MutexLock lock(write_mutex_);
  open_layer_->prefetch(key_hashes);
}

uint64_t StoreWriter::open_bytes() const {
  const std::shared_ptr<const StoreSnapshot> snapshot = state_.snapshot();
  return snapshot->open->empty() ? 0 : snapshot->open->memory();
}

uint64_t StoreWriter::memory_bytes() const {
  const std::shared_ptr<const StoreSnapshot> snapshot = state_.snapshot();
  uint64_t bytes = snapshot->open->empty() ? 0 : snapshot->open->memory();
  for (const auto& layer : snapshot->frozen) bytes += layer->memory();
  return bytes;
}

bool StoreWriter::should_freeze() const {
  const uint64_t bytes = open_bytes();
  return bytes > 0 && bytes >= options_.freeze_bytes;
}

bool StoreWriter::freeze_would_wait() const {
  const MutexLock lock(queue_mutex_);
  return queue_.size() >= options_.max_frozen_layers;
}

Status StoreWriter::freeze(Lsn last_record_lsn, Bytes metadata) {
  const MutexLock write_lock(write_mutex_);
  if (last_record_lsn < last_write_lsn_ || last_record_lsn < frozen_lsn_ || last_record_lsn == Lsn::max()) {
    return fail(ErrorCode::kInvalid,
                fmt::format("could not freeze at LSN {}: the last write was at {} and the last freeze at {}",
                            to_string(last_record_lsn), to_string(last_write_lsn_), to_string(frozen_lsn_)));
  }
  MutexLock lock(queue_mutex_);
  const std::shared_ptr<MemLayer> open = state_.snapshot()->open;
  if (open->empty() && last_record_lsn == frozen_lsn_ && metadata == queued_metadata_) return {};
  queue_changed_.wait(
      lock, [this]() REQUIRES(queue_mutex_) { return queue_.size() < options_.max_frozen_layers || stopping_; });
  if (stopping_) return fail(ErrorCode::kCanceled, "could not freeze the open layer: the timeline is stopping");

  FlushItem item;
  item.last_record_lsn = last_record_lsn;
  item.metadata = metadata;
  if (!open->empty()) {
    item.layer = open;
    item.lsns = LsnRange(frozen_lsn_ + 1, last_record_lsn + 1);
    state_.freeze_open_layer();
    open_layer_ = state_.snapshot()->open.get();
  }
  queue_.push_back(std::move(item));
  queued_metadata_ = std::move(metadata);
  frozen_lsn_ = last_write_lsn_ = last_record_lsn;
  settle(last_record_lsn);
  flush_task_.wake();
  return {};
}

Status StoreWriter::flush_and_wait() {
  MutexLock lock(queue_mutex_);
  size_t remaining = queue_.size();
  lock.unlock();
  for (; remaining > 0; --remaining) HELIUM_TRY(flush_oldest());
  return {};
}

// Returns the number of level 0 files, or 0 if the last level 0 compaction failed or the timeline runs no jobs.
size_t StoreWriter::files_awaiting_compaction() const {
  const std::shared_ptr<const LayerMap> map = state_.map();
  const bool can_compact =
      compactor_.interpreter() != nullptr && !compactor_.level0_job_failed() && !map->index.is_archived();
  return can_compact ? map->index.layout.level0.size() : 0;
}

uint32_t StoreWriter::compaction_debt() const {
  const size_t allowed = options_.limits.level0_files_slow;
  return static_cast<uint32_t>(std::max(files_awaiting_compaction(), allowed) - allowed);
}

Result<NextStep> StoreWriter::flush_step() {
  // Waiting bounds the cost of reads if the writer ignores compaction_debt().
  if (files_awaiting_compaction() >= options_.limits.level0_files_max) return NextStep::kLater;
  HELIUM_ASSIGN(const bool flushed, flush_oldest());
  return flushed ? NextStep::kImmediately : NextStep::kWhenWoken;
}

Result<bool> StoreWriter::flush_oldest() {
  const MutexLock flush_lock(flush_mutex_);
  MutexLock lock(queue_mutex_);
  if (queue_.empty()) return false;
  if (stopping_) return fail(ErrorCode::kCanceled, "could not flush a layer: the timeline is stopping");
  FlushItem& item = queue_.front();
  lock.unlock();
  if (Status status = flush(item); !status) {
    ++flush_errors_;
    if (status.error().code == ErrorCode::kNoSpace) options_.disk_budget->evict_bytes(options_.limits.job_bytes);
    return fail(std::move(status).error());
  }
  item.layer.reset();
  lock.lock();
  queue_.pop_front();
  queue_changed_.notify_all();
  return true;
}

Status StoreWriter::flush(FlushItem& item) {
  if (item.layer && !item.written) {
    state_.remove_leftovers_before_flush(item.last_record_lsn);
    HELIUM_ASSIGN(item.written, write_level0(item));
  }
  const auto change = [&](TimelineIndex& index) {
    index.disk_consistent_lsn = item.last_record_lsn;
    index.metadata = item.metadata;
    if (item.written) index.layout.level0.push_back(*item.written);
  };
  return state_.publish(change, item.layer.get());
}

Result<std::optional<LayoutEntry>> StoreWriter::write_level0(const FlushItem& item) {
  const LayerRange range{
      LayerKind::kDelta, {MemLayer::Iterator(*item.layer).key(), item.layer->last_key().next()}, item.lsns};
  LayerOutput output(*state_.layer_context(), range, kFastCompression, UINT64_MAX, stopping_);
  // All tenants share the flush threads. A page whose base is only in the object store gets its image from a later job.
  const ReadTierLimit limit(ReadTier::kDisk);
  const Retention retain_all;
  VersionFilter filter({retain_all, compactor_.interpreter(), options_.limits.max_chain_records, range.last_lsn()},
                       output);
  const pg::BlockOwnership ownership = state_.ownership();
  output.set_filtered_count(ownership.striping.count);
  output.begin(range);
  HELIUM_TRY(item.layer->for_each([&](const Key& key, const MemLayer::Entry& entry) {
    if (!owns_key(ownership, key)) return Status();
    return filter.add(key, {entry.lsn, entry.kind, entry.will_init, {nullptr, entry.value()}},
                      entry.shared ? reinterpret_cast<uintptr_t>(entry.data) : 0);
  }));
  HELIUM_TRY(filter.finish());
  HELIUM_TRY(output.end());
  HELIUM_TRY(output.finish());
  if (output.entries().empty()) return std::nullopt;
  output.keep();
  ++flushes_;
  hot_images_ += filter.images();
  options_.counters->flushed_bytes += output.layers().front().file_size;
  return output.entries().front();
}

Status StoreWriter::set_metadata(Bytes metadata) {
  const MutexLock lock(write_mutex_);
  queued_metadata_.reset();
  return state_.publish([&](TimelineIndex& index) { index.metadata = metadata; });
}

Status StoreWriter::check_importable() const {
  // Check the in-memory layers before the layer files, or a concurrent flush could hide its data from both checks.
  const bool has_writes = memory_bytes() > 0;
  const std::shared_ptr<const LayerMap> map = state_.map();
  const TimelineIndex& index = map->index;
  if (!index.ancestor && !has_writes && map->files.empty() && index.disk_consistent_lsn == index.start_lsn) return {};
  return fail(ErrorCode::kInvalid, "could not import into a timeline that has an ancestor or already has data");
}

Result<std::unique_ptr<ImageImport>> StoreWriter::begin_import() {
  HELIUM_TRY(check_importable());
  return std::unique_ptr<ImageImport>(new ImageImport(*this));
}

}  // namespace helium::layer
