#include "pageserver/layer/files/layer_bytes.h"

#include <algorithm>
#include <map>
#include <ctime>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "pageserver/layer/files/block_cache.h"
#include "pageserver/layer/read_tier.h"
#include "common/base/accounts/tenant_account.h"

namespace helium::layer {

namespace {

constexpr size_t kExtentsPerRequest = 8, kExtentsAheadMax = 128;
constexpr int64_t kUnusedLayerSeconds = 24 * 3600;

}  // namespace

void DiskBudget::enforce() {
  const uint64_t limit = limit_bytes_ - std::min(limit_bytes_, secondary_bytes_.load());
  if (used_bytes_ > limit) shrink_to(limit - limit / 10, Victims::kAboveShare);
}

void DiskBudget::set_secondary_bytes(uint64_t bytes) {
  secondary_bytes_ = bytes;
  enforce();
}

void DiskBudget::evict_bytes(uint64_t bytes) {
  const uint64_t used = used_bytes_;
  shrink_to(used - std::min(used, bytes), Victims::kAny);
}

void DiskBudget::shrink_to(uint64_t bytes, Victims victims) {
  const MutexLock lock(mutex_);
  std::vector<std::pair<uint64_t, LayerBytes*>> by_use;
  for (LayerBytes* layer : layers_) {
    if (layer->local_bytes_ > 0) by_use.emplace_back(layer->last_use_, layer);
  }
  std::sort(by_use.begin(), by_use.end());
  std::map<std::string_view, uint64_t> by_tenant;
  const int64_t now = std::time(nullptr);
  for (const auto& [use, layer] : by_use) {
    if (used_bytes_ > bytes && now - layer->used_at_ > kUnusedLayerSeconds) layer->evict();
    by_tenant[layer->layer_context_->tenant] += layer->local_bytes_;
  }
  std::vector<uint64_t> demands;
  for (const auto& [tenant, used] : by_tenant) demands.push_back(used);
  const uint64_t share = fair_share(std::move(demands), bytes);
  for (const auto& [use, layer] : by_use) {
    if (used_bytes_ <= bytes) return;
    if (uint64_t& used = by_tenant[layer->layer_context_->tenant]; used > share) used -= std::min(used, layer->evict());
  }
  for (const auto& [use, layer] : by_use)
    if (victims == Victims::kAny && used_bytes_ > bytes) layer->evict();
}

LayerBytes::LayerBytes(std::shared_ptr<const LayerContext> layer_context, std::string name, uint64_t size,
                       bool is_complete)
    : layer_context_(std::move(layer_context)),
      name_(std::move(name)),
      size_(size),
      last_use_(++layer_context_->budget->use_counter_),
      used_at_(std::time(nullptr)),
      is_complete_(is_complete) {
  if (is_complete) layer_context_->budget->used_bytes_ += local_bytes_ = size;
  handle_->mutex.assume_held();  // No other thread has the handle yet.
  handle_->layer = this;
  const MutexLock lock(layer_context_->budget->mutex_);
  layer_context_->budget->layers_.insert(this);
}

LayerBytes::~LayerBytes() {
  {
    const MutexLock lock(handle_->mutex);
    handle_->layer = nullptr;
  }
  {
    const MutexLock lock(layer_context_->budget->mutex_);
    layer_context_->budget->layers_.erase(this);
  }
  if (is_retired_ || !is_complete_) remove_local_copy_locked();
  layer_context_->budget->used_bytes_ -= local_bytes_;
}

std::string LayerBytes::part_path() const {
  return path() + "." + std::to_string(local_copy_id_) + std::string(kPartSuffix);
}

LayerBytes::Extents LayerBytes::extents_of(uint64_t offset, size_t size) const {
  return {offset / layer_context_->extent_bytes,
          (offset + size + layer_context_->extent_bytes - 1) / layer_context_->extent_bytes};
}

// Makes the stored object the local file, if both can be on one file system.
void LayerBytes::link_from_store() {
  if (local_bytes_ > 0 || !layer_context_->store || !ReadTierLimit::includes(ReadTier::kObjectStore)) return;
  const std::string temporary = path() + "." + std::to_string(BlockCache::new_file_id()) + std::string(kPartSuffix);
  if (!layer_context_->store->link_to_file(layer_context_->key_prefix + name_, temporary)) return;
  if (adopt(temporary, std::vector<bool>(extents_of(0, size_).end, true)))
    layer_context_->budget->fetched_bytes_ += size_;
  (void)layer_context_->disk->remove_file(temporary);
  layer_context_->budget->enforce();
}

Result<Bytes> LayerBytes::read(uint64_t offset, size_t size, const Decode& decode) {
  if (offset > size_ || size > size_ - offset) return fail(ErrorCode::kTruncated, "unexpected end of file");
  const auto decoded = [&](Result<Bytes> bytes) -> Result<Bytes> {
    if (bytes) HELIUM_TRY(decode(*bytes));
    return bytes;
  };
  last_use_ = ++layer_context_->budget->use_counter_;
  used_at_.store(std::time(nullptr), std::memory_order_relaxed);
  // A thread that must not wait for the disk tries the kernel's page cache. It does so without taking mutex_, which
  // other threads hold while they write to the disk.
  if (!ReadTierLimit::includes(ReadTier::kDisk) && local_bytes_ == size_) {
    Bytes bytes(size);
    if (layer_context_->disk->read_if_cached(path(), offset, bytes) && decode(bytes)) return bytes;
  }
  HELIUM_TRY(ReadTierLimit::check_allowed(ReadTier::kDisk));

  link_from_store();
  const Extents extents = extents_of(offset, size);
  if (!is_local()) read_ahead_if_sequential(extents);
  MutexLock lock(mutex_);
  if (is_being_fetched(extents)) HELIUM_TRY(ReadTierLimit::check_allowed(ReadTier::kObjectStore));
  fetched_.wait(lock, [&]() REQUIRES(mutex_) {
    return !is_being_fetched(extents) || layer_context_->budget->store_is_unavailable_;
  });
  bool is_in_partial_file = !has_extent_.empty();
  for (size_t i = extents.first; i < extents.end && is_in_partial_file; ++i) is_in_partial_file = has_extent_[i];
  if (!is_complete_ && !is_in_partial_file && layer_context_->store) return decoded(fetch_and_save(offset, size, lock));
  const std::string local_path = is_in_partial_file ? part_path() : path();
  const uint64_t local_copy_id = local_copy_id_;
  lock.unlock();

  Bytes bytes(size);
  Status local = layer_context_->disk->read(local_path, offset, bytes);
  const bool is_missing = !local && local.error().code == ErrorCode::kNotFound;
  if (is_missing) local = fail(ErrorCode::kCorrupt, "the file is missing");
  if (local) local = decode(bytes);
  if (local) return bytes;
  if (!layer_context_->store) return fail(std::move(local).error());

  Result<Bytes> fetched = decoded(fetch(offset, size));
  if (!fetched) return fail(is_missing ? std::move(fetched).error() : std::move(local).error());
  lock.lock();
  if (local_copy_id == local_copy_id_ && (is_uploaded_ || !is_complete_)) {
    // A missing partial file is not damage. It can be removed during a read when the timeline is reopened or the tenant
    // is detached.
    if (!is_missing || !is_in_partial_file)
      log::warn("local layer file is damaged, using the copy in the object store",
                {{"path", local_path}, {"error", local.error()}});
    remove_local_copy_locked();
  }
  return fetched;
}

Result<Bytes> LayerBytes::fetch(uint64_t offset, size_t size) const {
  HELIUM_TRY(ReadTierLimit::check_allowed(ReadTier::kObjectStore));
  // While the object store is unresponsive, only one thread at a time waits for it. The others fail at once and stay
  // free for local reads.
  DiskBudget& budget = *layer_context_->budget;
  MutexLock probe(budget.probe_mutex_, std::defer_lock);
  if (budget.store_is_unavailable_ && !probe.try_lock())
    return fail(ErrorCode::kUnavailable, "object store " + layer_context_->store->describe() + " is not responding");
  Bytes bytes(size);
  Status status = layer_context_->store->get_range(layer_context_->key_prefix + name_, offset, bytes);
  budget.store_is_unavailable_ = !status && status.error().code == ErrorCode::kUnavailable;
  if (!status) {
    const ErrorCode code = status.error().code;
    if (code == ErrorCode::kNotFound)
      return fail(ErrorCode::kCorrupt,
                  "the file is missing from the local disk and from " + layer_context_->store->describe());
    return fail(code == ErrorCode::kTruncated || code == ErrorCode::kCanceled ? code : ErrorCode::kUnavailable,
                "could not download from the object store: " + status.error().message, status.error().hint);
  }
  layer_context_->budget->fetched_bytes_ += size;
  return bytes;
}

bool LayerBytes::is_being_fetched(Extents extents) const {
  const auto found = fetches_in_progress_.lower_bound(extents.first);
  return found != fetches_in_progress_.end() && *found < extents.end;
}

// The window grows with the length of the run. It ends at a multiple of kExtentsPerRequest, so that requests are large.
void LayerBytes::read_ahead_if_sequential(Extents extents) {
  MutexLock lock(mutex_);
  const auto found = std::ranges::find_if(runs_, [&](Extents run) {
    return run.first <= extents.first && extents.first <= run.end && run.end <= extents.end + 1;
  });
  const bool is_new = found == runs_.end();
  const auto place = is_new ? found - 1 : found;
  std::rotate(runs_.begin(), place, place + 1);
  if (is_new) runs_[0] = extents;
  if (extents.end <= runs_[0].end) return;
  runs_[0].end = extents.end;
  const size_t length = extents.end - 1 - runs_[0].first;
  lock.unlock();
  if (length < 2) return;
  const size_t end =
      (extents.end + std::min(4 * length * length, kExtentsAheadMax)) / kExtentsPerRequest * kExtentsPerRequest;
  prefetch(extents.first * layer_context_->extent_bytes, (end - extents.first) * layer_context_->extent_bytes,
           PrefetchThreads::kScan);
}

bool LayerBytes::prefetch(uint64_t offset, uint64_t size, PrefetchThreads::Limits limits) {
  const LayerContext& context = *layer_context_;
  if (is_local() || !context.store || offset >= size_) return false;
  const Extents wanted = extents_of(offset, std::min(size, size_ - offset));
  // With a small disk budget, more than this would be evicted before it is read.
  const uint64_t end =
      std::min<uint64_t>(wanted.end, wanted.first + context.budget->limit_bytes_ / 16 / context.extent_bytes);
  bool is_missing = false;
  MutexLock lock(mutex_);
  for (size_t i = wanted.first; i < wanted.end; ++i) is_missing |= !has_extent(i);
  for (size_t first = wanted.first; first < end && !context.budget->store_is_unavailable_;) {
    Extents range{first, first};
    while (range.end < std::min<uint64_t>(end, first + kExtentsPerRequest) && !has_extent(range.end) &&
           !fetches_in_progress_.contains(range.end))
      fetches_in_progress_.insert(range.end++);
    first = std::max(range.end, first + 1);
    if (range.end == range.first) continue;
    lock.unlock();
    if (!start_prefetch(range, limits)) {
      finish_fetch(range, nullptr);
      return true;
    }
    lock.lock();
  }
  return is_missing;
}

// The download must not own the LayerContext, because its thread would then destroy the DiskBudget that joins it.
bool LayerBytes::start_prefetch(Extents extents, PrefetchThreads::Limits limits) {
  const LayerContext& context = *layer_context_;
  const uint64_t begin = extents.first * context.extent_bytes,
                 size = std::min(extents.end * context.extent_bytes, size_) - begin;
  const auto download = [extents, begin, size, may_link = local_bytes_ == 0, handle = handle_,
                         evict_calls = evict_calls_.load(), store = context.store, key = context.key_prefix + name_,
                         budget = context.budget.get()] {
    if (may_link) {
      const MutexLock lock(handle->mutex);
      if (LayerBytes* layer = handle->layer; layer != nullptr && layer->evict_calls_ == evict_calls) {
        layer->link_from_store();
        if (layer->is_local()) return layer->finish_fetch(extents, nullptr);
      }
    }
    Bytes bytes(size);
    const bool is_fetched = store->get_range(key, begin, bytes).has_value();
    if (is_fetched) budget->fetched_bytes_ += size;
    const MutexLock lock(handle->mutex);
    if (LayerBytes* layer = handle->layer)
      layer->finish_fetch(extents, is_fetched && layer->evict_calls_ == evict_calls ? &bytes : nullptr);
  };
  if (context.is_single_threaded) download();
  return context.is_single_threaded || context.budget->prefetch_threads_.try_start(context.tenant, limits, download);
}

void LayerBytes::finish_fetch(Extents extents, const Bytes* bytes) {
  {
    const MutexLock lock(mutex_);
    if (bytes != nullptr && !is_complete_ && !save_extents_locked(extents, *bytes)) remove_local_copy_locked();
    for (size_t i = extents.first; i < extents.end; ++i) fetches_in_progress_.erase(fetches_in_progress_.find(i));
    fetched_.notify_all();
  }
  if (bytes == nullptr) return;
  rename_if_complete();
  layer_context_->budget->enforce();
}

// Downloads the extents that contain the byte range from the object store and tries to save them on the local disk.
// It may release `lock`.
Result<Bytes> LayerBytes::fetch_and_save(uint64_t offset, size_t size, MutexLock& lock) {
  HELIUM_TRY(ReadTierLimit::check_allowed(ReadTier::kObjectStore));
  const LayerContext& context = *layer_context_;
  const Extents extents = extents_of(offset, size);
  for (size_t i = extents.first; i < extents.end; ++i) fetches_in_progress_.insert(i);
  lock.unlock();
  const uint64_t begin = extents.first * context.extent_bytes;
  Result<Bytes> needed = fetch(begin, std::min(extents.end * context.extent_bytes, size_) - begin);
  finish_fetch(extents, needed ? &*needed : nullptr);
  if (!needed) return needed;
  const ByteView requested = ByteView(*needed).subspan(offset % context.extent_bytes, size);
  return Bytes(requested.begin(), requested.end());
}

Status LayerBytes::save_extents_locked(Extents extents, ByteView bytes) {
  Disk& disk = *layer_context_->disk;
  if (has_extent_.empty()) {
    local_copy_id_ = BlockCache::new_file_id();
    HELIUM_TRY(disk.create_filled(part_path(), {}, size_, 0));
    has_extent_.resize(extents_of(0, size_).end);
  }
  HELIUM_ASSIGN(const auto file, disk.open_file(part_path(), Disk::Access::kReadWrite));
  HELIUM_TRY(file->write_at(extents.first * layer_context_->extent_bytes, bytes));
  for (size_t i = extents.first; i < extents.end; ++i) {
    const uint64_t added =
        has_extent_[i] ? 0 : std::min(layer_context_->extent_bytes, size_ - i * layer_context_->extent_bytes);
    has_extent_[i] = true;
    local_bytes_ += added;
    layer_context_->budget->used_bytes_ += added;
  }
  return {};
}

// The sync can take long, so readers continue with the partial file meanwhile.
void LayerBytes::rename_if_complete() {
  MutexLock lock(mutex_);
  if (is_complete_ || !is_local()) return;
  const uint64_t local_copy_id = local_copy_id_;
  const auto file = layer_context_->disk->open_file(part_path(), Disk::Access::kReadWrite);
  if (!file) return;
  lock.unlock();
  (*file)->sync();
  lock.lock();
  if (local_copy_id != local_copy_id_) return;
  if (!layer_context_->disk->rename(part_path(), path())) return remove_local_copy_locked();
  has_extent_.clear();
  local_copy_id_ = BlockCache::new_file_id();
  is_complete_ = is_uploaded_ = true;
}

std::vector<bool> LayerBytes::local_extents() {
  const MutexLock lock(mutex_);
  return has_extent_.empty() ? std::vector<bool>(extents_of(0, size_).end, is_complete_) : has_extent_;
}

// The file must have the first extent, which holds the header. The header is read before anything else, so a file with
// the content of another layer is noticed and removed before any of its blocks is used.
bool LayerBytes::adopt(const std::string& file, const std::vector<bool>& extents) {
  const MutexLock lock(mutex_);
  if (is_complete_ || !has_extent_.empty()) return false;
  if (extents.empty() || extents.size() != extents_of(0, size_).end || !extents.front()) return false;
  uint64_t bytes = 0;
  for (size_t i = 0; i < extents.size(); ++i)
    if (extents[i]) bytes += std::min(layer_context_->extent_bytes, size_ - i * layer_context_->extent_bytes);
  local_copy_id_ = BlockCache::new_file_id();
  if (!layer_context_->disk->rename(file, bytes == size_ ? path() : part_path())) return false;
  if (bytes == size_)
    is_complete_ = is_uploaded_ = true;
  else
    has_extent_ = extents;
  layer_context_->budget->used_bytes_ += local_bytes_ = bytes;
  return true;
}

void LayerBytes::remove_local_copy_locked() {
  // Ignore a failure to remove the file, because the next pageserver start cleans it up.
  if (is_complete_ || !has_extent_.empty())
    (void)layer_context_->disk->remove_file(is_complete_ ? path() : part_path());
  is_complete_ = false;
  has_extent_.clear();
  local_copy_id_ = BlockCache::new_file_id();
  layer_context_->budget->used_bytes_ -= local_bytes_.exchange(0);
}

uint64_t LayerBytes::evict() {
  ++evict_calls_;
  const MutexLock lock(mutex_);
  const uint64_t bytes = local_bytes_;
  if (bytes == 0 || (is_complete_ && !is_uploaded_)) return 0;
  remove_local_copy_locked();
  ++layer_context_->budget->evictions_;
  return bytes;
}

// The hard link is attempted before is_uploaded_ is checked. If the link fails because the file was just evicted,
// is_uploaded_ is then certain to be true, and the copy in the object store is enough.
Status LayerBytes::link_or_copy_to(const LayerContext& other, const std::string& name) const {
  const Status linked = layer_context_->disk->link(path(), other.dir + "/" + name);
  return is_uploaded_ ? layer_context_->store->copy(layer_context_->key_prefix + name_, other.key_prefix + name)
                      : linked;
}

Status LayerBytes::download(const std::atomic<bool>& canceled) {
  const uint64_t piece = 16 * layer_context_->extent_bytes;
  for (uint64_t offset = 0; offset < size_ && local_bytes_ < size_; offset += piece) {
    if (canceled) return fail(ErrorCode::kCanceled, "layer download was canceled because the timeline is stopping");
    prefetch(offset, kExtentsAheadMax * layer_context_->extent_bytes, PrefetchThreads::kScan);
    // Accept the downloaded bytes unchecked. The reads that use them later validate them.
    HELIUM_TRY(read(offset, std::min(piece, size_ - offset), [](Bytes&) { return Status(); }));
  }
  rename_if_complete();
  return {};
}

Status LayerBytes::upload(const std::atomic<bool>& canceled) const {
  if (layer_context_->store->link_from_file(layer_context_->key_prefix + name_, path())) return {};
  return layer_context_->store->put_from(
      layer_context_->key_prefix + name_, size_, [&](uint64_t offset, MutableByteView to) -> Status {
        if (canceled) return fail(ErrorCode::kCanceled, "layer upload was canceled because the timeline is stopping");
        Status read = layer_context_->disk->read(path(), offset, to);
        if (read) return read;
        return fail(ErrorCode::kCorrupt, "layer '" + path() + "' is not in " + layer_context_->store->describe() +
                                             ", and its local file could not be read: " + read.error().message);
      });
}

}  // namespace helium::layer
