#include "compute/vfs/warm_start/kept_cache.h"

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

Result<KeptFolder> KeptFolder::open(const std::filesystem::path& folder) {
  HELIUM_ASSIGN(const Fd file, open_file(folder / kManifestFileName, O_RDONLY));
  struct stat manifest {}, blocks {};
  if (fstat(file.get(), &manifest) != 0 || stat((folder / kBlocksFileName).c_str(), &blocks) != 0)
    return fail_errno("stat the files of the saved cache", errno);
  const auto bytes = static_cast<size_t>(manifest.st_size);
  void* base = mmap(nullptr, bytes, PROT_READ, MAP_PRIVATE, file.get(), 0);
  if (base == MAP_FAILED) return fail_errno("map the saved cache's manifest", errno);
  KeptFolder kept;
  kept.folder_ = folder;
  kept.mapping_.reset(base, [bytes](void* at) { munmap(at, bytes); });
  HELIUM_ASSIGN(kept.manifest_, CacheManifest::parse({static_cast<const std::byte*>(base), bytes}));
  const off_t end = blocks.st_size / kBlockSize;
  if (end > kept.manifest_.head().layout.end || end < kept.manifest_.head().unlogged_end)
    return fail(ErrorCode::kCorrupt, "the size of the saved cache's blocks file does not match its manifest");
  kept.end_ = static_cast<uint32_t>(end);
  return kept;
}

SlotLayout KeptFolder::layout() const {
  SlotLayout layout{end_};
  for (const auto& [first, count] : manifest_.head().layout.holes)
    if (first < end_) layout.holes[first] = std::min(count, end_ - first);
  return layout;
}

Status KeptFolder::cut(uint64_t end) {
  if (end >= end_) return {};
  end_ = std::max(static_cast<uint32_t>(end), manifest_.head().unlogged_end);
  if (truncate((folder_ / kBlocksFileName).c_str(), off_t{end_} * kBlockSize) != 0)
    return fail_errno("truncate the saved cache", errno);
  return {};
}

Status KeptFolder::move_to(int cache_dir_fd) {
  if (unlink((folder_ / kManifestFileName).c_str()) != 0) return fail_errno("remove the saved cache's manifest", errno);
  HELIUM_TRY(sync_folder(folder_));
  if (renameat(AT_FDCWD, (folder_ / kBlocksFileName).c_str(), cache_dir_fd, kBlocksFileName) != 0)
    return fail_errno("move the saved cache's blocks file", errno);
  rmdir(folder_.c_str());
  return {};
}

void KeptCache::adopt(KeptFolder folder) {
  const MutexLock lock(mutex_);
  folder_ = std::move(folder);
  hand_ = folder_.manifest().head().relations;
  is_gone_.assign(hand_, false);
  unlogged_slots_ = folder_.manifest().head().unlogged_slots;
}

Result<KeptRelation> KeptCache::relation(uint32_t index) const {
  if (index == hand_ && under_hand_) return *under_hand_;
  HELIUM_ASSIGN(KeptRelation kept, folder_.manifest().relation(index));
  std::erase_if(kept.runs, [end = folder_.end()](const KeptRun& run) { return run.slot >= end || run.count == 0; });
  for (KeptRun& run : kept.runs) run.count = std::min(run.count, folder_.end() - run.slot);
  return kept;
}

Status KeptCache::hand_over(const RelationId& id, const std::function<Status(const KeptRelation&)>& take) {
  const MutexLock lock(mutex_);
  HELIUM_ASSIGN(const std::optional<uint32_t> index, folder_.manifest().find(id));
  if (!index || is_gone_[*index]) return {};
  HELIUM_ASSIGN(const KeptRelation kept, relation(*index));
  HELIUM_TRY(take(kept));
  mark_gone(*index, kept);
  return {};
}

void KeptCache::mark_gone(uint32_t index, const KeptRelation& kept) {
  is_gone_[index] = true;
  if (index == hand_) under_hand_.reset();
  if (kept.is_unlogged()) unlogged_slots_ -= kept.slots();
}

void KeptCache::drop_rest_of_database(uint32_t spcnode, uint32_t dbnode) {
  const MutexLock lock(mutex_);
  for (uint32_t index = 0; index < is_gone_.size(); ++index) {
    if (is_gone_[index]) continue;
    const Result<KeptRelation> kept = relation(index);
    if (!kept || kept->id < RelationId{dbnode, spcnode, 0}) continue;
    if (kept->id.dbnode != dbnode || kept->id.spcnode != spcnode) break;  // The manifest is sorted.
    for (const KeptRun& run : kept->runs)
      for (uint32_t i = 0; i < run.count; ++i) slots_.give(run.slot + i);
    mark_gone(index, *kept);
  }
}

uint32_t KeptCache::give_up(uint32_t slots) {
  const MutexLock lock(mutex_);
  uint32_t freed = 0;
  while (freed < slots && (under_hand_ || hand_ > 0)) {
    if (!under_hand_) {
      if (is_gone_[--hand_]) continue;
      if (Result<KeptRelation> next = relation(hand_); next && !next->is_unlogged()) under_hand_ = std::move(*next);
    } else if (under_hand_->runs.empty()) {
      is_gone_[hand_] = true;
      under_hand_.reset();
    } else {
      KeptRun& run = under_hand_->runs.back();
      slots_.give(run.slot + --run.count);
      ++freed;
      if (run.count == 0) under_hand_->runs.pop_back();
    }
  }
  return freed;
}

Result<std::vector<KeptRelation>> KeptCache::rest() const {
  std::vector<KeptRelation> relations;
  for (uint32_t index = 0;; ++index) {
    const MutexLock lock(mutex_);
    if (index == is_gone_.size()) return relations;
    if (is_gone_[index]) continue;
    HELIUM_ASSIGN(relations.emplace_back(), relation(index));
  }
}

}  // namespace helium::vfs
