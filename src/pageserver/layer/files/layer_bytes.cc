#include "pageserver/layer/files/layer_bytes.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "pageserver/layer/files/block_cache.h"
#include "pageserver/layer/reach.h"

namespace helium::layer {

void DiskBudget::enforce() {
  if (used_bytes_ > limit_bytes_) shrink_to(limit_bytes_ - limit_bytes_ / 10);
}

void DiskBudget::give_back(uint64_t bytes) {
  const uint64_t used = used_bytes_;
  shrink_to(used - std::min(used, bytes));
}

void DiskBudget::shrink_to(uint64_t bytes) {
  const MutexLock lock(mutex_);
  std::vector<std::pair<uint64_t, LayerBytes*>> by_use;
  for (LayerBytes* layer : layers_) {
    if (layer->local_bytes_ > 0) by_use.emplace_back(layer->last_use_, layer);
  }
  std::sort(by_use.begin(), by_use.end());
  for (const auto& [use, layer] : by_use) {
    if (used_bytes_ <= bytes) return;
    layer->evict();
  }
}

LayerBytes::LayerBytes(std::shared_ptr<const LayerHome> home, std::string name, uint64_t size, bool is_whole)
    : home_(std::move(home)), name_(std::move(name)), size_(size), last_use_(++home_->budget->uses_), is_whole_(is_whole) {
  if (is_whole) home_->budget->used_bytes_ += local_bytes_ = size;
  const MutexLock lock(home_->budget->mutex_);
  home_->budget->layers_.insert(this);
}

LayerBytes::~LayerBytes() {
  {
    const MutexLock lock(home_->budget->mutex_);
    home_->budget->layers_.erase(this);
  }
  if (is_retired_ || !is_whole_) drop_locked();
  home_->budget->used_bytes_ -= local_bytes_;
}

std::string LayerBytes::part_path() const { return path() + "." + std::to_string(copy_) + std::string(kPartSuffix); }

LayerBytes::Extents LayerBytes::extents_of(uint64_t offset, size_t size) const {
  return {offset / home_->extent_bytes, (offset + size + home_->extent_bytes - 1) / home_->extent_bytes};
}

Result<Bytes> LayerBytes::read(uint64_t offset, size_t size, const Decode& decode) {
  if (offset > size_ || size > size_ - offset) return fail(ErrorCode::kTruncated, "unexpected end of file");
  const auto decoded = [&](Result<Bytes> bytes) -> Result<Bytes> {
    if (bytes) HELIUM_TRY(decode(*bytes));
    return bytes;
  };
  last_use_ = ++home_->budget->uses_;
  // This path avoids the lock, which other threads hold while they write to the disk.
  if (!ReachLimit::includes(Reach::kDisk) && local_bytes_ == size_) {
    Bytes bytes(size);
    if (home_->disk->read_from_memory(path(), offset, bytes) && decode(bytes)) return bytes;
  }
  HELIUM_TRY(ReachLimit::allows(Reach::kDisk));

  const Extents extents = extents_of(offset, size);
  MutexLock lock(mutex_);
  if (coming_.contains(extents.first)) HELIUM_TRY(ReachLimit::allows(Reach::kObjectStore));
  fetched_.wait(lock, [&]() REQUIRES(mutex_) {
    return !coming_.contains(extents.first) || home_->budget->store_is_away_;
  });
  bool is_in_part = !have_.empty();
  for (size_t i = extents.first; i < extents.end && is_in_part; ++i) is_in_part = have_[i];
  if (!is_whole_ && !is_in_part && home_->store) return decoded(fetch_and_keep(offset, size, lock));
  const std::string from = is_in_part ? part_path() : path();
  const uint64_t copy = copy_;
  lock.unlock();

  Bytes bytes(size);
  Status local = home_->disk->read(from, offset, bytes);
  const bool is_missing = !local && local.error().code == ErrorCode::kNotFound;
  if (is_missing) local = fail(ErrorCode::kCorrupt, "the file is missing");
  if (local) local = decode(bytes);
  if (local) return bytes;
  if (!home_->store) return fail(std::move(local).error());

  Result<Bytes> fetched = decoded(fetch(offset, size));
  if (!fetched) return fail(is_missing ? std::move(fetched).error() : std::move(local).error());
  lock.lock();
  if (copy == copy_ && (is_stored_ || !is_whole_)) {
    // A missing partial file is not damage. It can be removed during a read when the timeline is reopened or the tenant
    // is detached.
    if (!is_missing || !is_in_part)
      log::warn("local layer file is damaged, using the copy in the object store", {{"path", from}, {"error", local.error()}});
    drop_locked();
  }
  return fetched;
}

Result<Bytes> LayerBytes::fetch(uint64_t offset, size_t size) const {
  HELIUM_TRY(ReachLimit::allows(Reach::kObjectStore));
  // While the object store is unresponsive, only one thread at a time waits for it. The others fail at once and stay
  // free for local reads.
  DiskBudget& shared = *home_->budget;
  MutexLock probe(shared.probe_mutex_, std::defer_lock);
  if (shared.store_is_away_ && !probe.try_lock())
    return fail(ErrorCode::kUnavailable, "object store " + home_->store->describe() + " is not responding");
  Bytes bytes(size);
  Status got = home_->store->get_range(home_->key_prefix + name_, offset, bytes);
  shared.store_is_away_ = !got && got.error().code == ErrorCode::kUnavailable;
  if (!got) {
    const ErrorCode code = got.error().code;
    if (code == ErrorCode::kNotFound) return fail(ErrorCode::kCorrupt, "the file is missing from the local disk and from " + home_->store->describe());
    return fail(code == ErrorCode::kTruncated || code == ErrorCode::kCanceled ? code : ErrorCode::kUnavailable,
                "could not download from the object store: " + got.error().message, got.error().hint);
  }
  home_->budget->fetched_bytes_ += size;
  return bytes;
}

// Returns with `lock` released.
Result<Bytes> LayerBytes::fetch_and_keep(uint64_t offset, size_t size, MutexLock& lock) {
  const Extents extents = extents_of(offset, size);
  const uint64_t begin = extents.first * home_->extent_bytes;
  coming_.insert(extents.first);
  lock.unlock();
  Result<Bytes> bytes = fetch(begin, std::min(extents.end * home_->extent_bytes, size_) - begin);
  lock.lock();
  if (bytes && !is_whole_ && !keep_locked(extents, *bytes)) drop_locked();
  coming_.erase(extents.first);
  fetched_.notify_all();
  lock.unlock();
  if (!bytes) return bytes;
  home_->budget->enforce();
  const ByteView wanted = ByteView(*bytes).subspan(offset - begin, size);
  return Bytes(wanted.begin(), wanted.end());
}

Status LayerBytes::keep_locked(Extents extents, ByteView bytes) {
  Disk& disk = *home_->disk;
  if (have_.empty()) {
    copy_ = BlockCache::new_file_id();
    HELIUM_TRY(disk.create_filled(part_path(), {}, size_, 0));
    have_.resize(extents_of(0, size_).end);
  }
  HELIUM_ASSIGN(const auto file, disk.open_file(part_path(), Disk::Access::kReadWrite));
  HELIUM_TRY(file->write_at(extents.first * home_->extent_bytes, bytes));
  for (size_t i = extents.first; i < extents.end; ++i) {
    const uint64_t added = have_[i] ? 0 : std::min(home_->extent_bytes, size_ - i * home_->extent_bytes);
    have_[i] = true;
    local_bytes_ += added;
    home_->budget->used_bytes_ += added;
  }
  if (local_bytes_ < size_) return {};
  file->sync();
  HELIUM_TRY(disk.rename(part_path(), path()));
  have_.clear();
  copy_ = BlockCache::new_file_id();
  is_whole_ = is_stored_ = true;
  return {};
}

void LayerBytes::drop_locked() {
  // If this fails, the next start removes the file.
  if (is_whole_ || !have_.empty()) (void)home_->disk->remove_file(is_whole_ ? path() : part_path());
  is_whole_ = false;
  have_.clear();
  copy_ = BlockCache::new_file_id();
  home_->budget->used_bytes_ -= local_bytes_.exchange(0);
}

void LayerBytes::evict() {
  const MutexLock lock(mutex_);
  if (local_bytes_ == 0 || (is_whole_ && !is_stored_)) return;
  drop_locked();
  ++home_->budget->evictions_;
}

// The hard link is tried first, because a file that was evicted in the meantime is certain to be in the object store.
Status LayerBytes::share_with(const LayerHome& other, const std::string& name) const {
  const Status linked = home_->disk->link(path(), other.folder + "/" + name);
  return is_stored_ ? home_->store->copy(home_->key_prefix + name_, other.key_prefix + name) : linked;
}

Status LayerBytes::download(const std::atomic<bool>& canceled) {
  const uint64_t piece = 16 * home_->extent_bytes;
  for (uint64_t offset = 0; offset < size_ && local_bytes_ < size_; offset += piece) {
    if (canceled) return fail(ErrorCode::kCanceled, "layer download was canceled because the timeline is stopping");
    // Later reads validate the content.
    HELIUM_TRY(read(offset, std::min(piece, size_ - offset), [](Bytes&) { return Status(); }));
  }
  return {};
}

Status LayerBytes::upload(const std::atomic<bool>& canceled) const {
  return home_->store->put_from(home_->key_prefix + name_, size_, [&](uint64_t offset, MutableByteView to) -> Status {
    if (canceled) return fail(ErrorCode::kCanceled, "layer upload was canceled because the timeline is stopping");
    Status read = home_->disk->read(path(), offset, to);
    if (read) return read;
    return fail(ErrorCode::kCorrupt,
                "layer '" + path() + "' is not in " + home_->store->describe() +
                    ", and its local file could not be read: " + read.error().message);
  });
}

}  // namespace helium::layer
