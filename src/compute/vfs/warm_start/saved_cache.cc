#include "compute/vfs/warm_start/saved_cache.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include <algorithm>

#include "common/base/threads/mutex.h"
#include "common/io/durable_file.h"
#include "compute/vfs/shared/arena.h"

namespace helium::vfs {

Result<SavedCacheDir> SavedCacheDir::open(const std::filesystem::path& dir) {
  HELIUM_ASSIGN(const Fd file, open_file(dir / kManifestFileName, O_RDONLY));
  struct stat manifest{}, blocks{};
  if (fstat(file.get(), &manifest) != 0 || stat((dir / kBlocksFileName).c_str(), &blocks) != 0)
    return fail_errno("stat the files of the saved cache", errno);
  const auto bytes = static_cast<size_t>(manifest.st_size);
  void* base = mmap(nullptr, bytes, PROT_READ, MAP_PRIVATE, file.get(), 0);
  if (base == MAP_FAILED) return fail_errno("map the saved cache's manifest", errno);
  SavedCacheDir saved;
  saved.dir_ = dir;
  saved.mapping_.reset(base, [bytes](void* at) { munmap(at, bytes); });
  HELIUM_ASSIGN(saved.manifest_, CacheManifest::parse({static_cast<const std::byte*>(base), bytes}));
  const off_t end = blocks.st_size / kBlockSize;
  if (end > saved.manifest_.head().layout.end || end < saved.manifest_.head().unlogged_end)
    return fail(ErrorCode::kCorrupt, "the size of the saved cache's blocks file does not match its manifest");
  saved.end_ = static_cast<uint32_t>(end);
  return saved;
}

SlotLayout SavedCacheDir::layout() const {
  SlotLayout layout{end_};
  for (const auto& [first, count] : manifest_.head().layout.holes)
    if (first < end_) layout.holes[first] = std::min(count, end_ - first);
  return layout;
}

Status SavedCacheDir::truncate_to(uint64_t end) {
  if (end >= end_) return {};
  end_ = std::max(static_cast<uint32_t>(end), manifest_.head().unlogged_end);
  if (truncate((dir_ / kBlocksFileName).c_str(), off_t{end_} * kBlockSize) != 0)
    return fail_errno("truncate the saved cache", errno);
  return {};
}

Status SavedCacheDir::move_to(int cache_dir_fd) {
  if (unlink((dir_ / kManifestFileName).c_str()) != 0) return fail_errno("remove the saved cache's manifest", errno);
  HELIUM_TRY(sync_dir(dir_));
  if (renameat(AT_FDCWD, (dir_ / kBlocksFileName).c_str(), cache_dir_fd, kBlocksFileName) != 0)
    return fail_errno("move the saved cache's blocks file", errno);
  rmdir(dir_.c_str());
  return {};
}

void SavedCache::adopt(SavedCacheDir dir) {
  const MutexLock lock(mutex_);
  dir_ = std::move(dir);
  evict_position_ = dir_.manifest().head().relations;
  is_released_.assign(evict_position_, false);
  unlogged_slots_ = dir_.manifest().head().unlogged_slots;
}

Result<SavedRelation> SavedCache::relation(uint32_t index) const {
  if (index == evict_position_ && partly_evicted_) return *partly_evicted_;
  HELIUM_ASSIGN(SavedRelation saved, dir_.manifest().relation(index));
  std::erase_if(saved.runs, [end = dir_.end()](const SavedRun& run) { return run.slot >= end || run.count == 0; });
  for (SavedRun& run : saved.runs) run.count = std::min(run.count, dir_.end() - run.slot);
  return saved;
}

Status SavedCache::transfer_relation(const RelationId& id, const std::function<Status(const SavedRelation&)>& receive) {
  const MutexLock lock(mutex_);
  HELIUM_ASSIGN(const std::optional<uint32_t> index, dir_.manifest().find(id));
  if (!index || is_released_[*index]) return {};
  HELIUM_ASSIGN(const SavedRelation saved, relation(*index));
  HELIUM_TRY(receive(saved));
  mark_released(*index, saved);
  return {};
}

void SavedCache::mark_released(uint32_t index, const SavedRelation& saved) {
  is_released_[index] = true;
  if (index == evict_position_) partly_evicted_.reset();
  if (saved.is_unlogged()) unlogged_slots_ -= saved.slots();
}

void SavedCache::drop_remaining_relations(uint32_t spcnode, uint32_t dbnode) {
  const MutexLock lock(mutex_);
  for (uint32_t index = 0; index < is_released_.size(); ++index) {
    if (is_released_[index]) continue;
    const Result<SavedRelation> saved = relation(index);
    if (!saved || saved->id < RelationId{dbnode, spcnode, 0}) continue;
    // The manifest is sorted by database, so no later relation belongs to this one.
    if (saved->id.dbnode != dbnode || saved->id.spcnode != spcnode) break;
    for (const SavedRun& run : saved->runs)
      for (uint32_t i = 0; i < run.count; ++i) slots_.release(run.slot + i);
    mark_released(index, *saved);
  }
}

uint32_t SavedCache::evict(uint32_t slots) {
  const MutexLock lock(mutex_);
  uint32_t freed = 0;
  while (freed < slots && (partly_evicted_ || evict_position_ > 0)) {
    if (!partly_evicted_) {
      if (is_released_[--evict_position_]) continue;
      if (Result<SavedRelation> next = relation(evict_position_); next && !next->is_unlogged())
        partly_evicted_ = std::move(*next);
    } else if (partly_evicted_->runs.empty()) {
      is_released_[evict_position_] = true;
      partly_evicted_.reset();
    } else {
      SavedRun& run = partly_evicted_->runs.back();
      slots_.release(run.slot + --run.count);
      ++freed;
      if (run.count == 0) partly_evicted_->runs.pop_back();
    }
  }
  return freed;
}

Result<std::vector<SavedRelation>> SavedCache::remaining_relations() const {
  std::vector<SavedRelation> relations;
  for (uint32_t index = 0;; ++index) {
    const MutexLock lock(mutex_);
    if (index == is_released_.size()) return relations;
    if (is_released_[index]) continue;
    HELIUM_ASSIGN(relations.emplace_back(), relation(index));
  }
}

}  // namespace helium::vfs
