#include "compute/vfs/cache/cache_stress.h"

#include <map>

#include "common/base/log.h"
#include "compute/vfs/shared/file_names.h"

namespace helium::vfs {

void CacheStress::evict_and_compare_all(PageSource& source) {
  constexpr size_t kBatch = 256;
  std::map<EntryRef, std::vector<ResidentBlock>> by_file;
  for (uint32_t slot = 0; slot < file_.end(); ++slot) {
    const std::optional<ResidentBlock> block = resident_block_in(arena_, slot);
    if (!block || !evictor_.is_evictable(*block)) continue;
    std::vector<ResidentBlock>& batch = by_file[block->file.ref];
    batch.push_back(*block);
    if (batch.size() == kBatch) evict_and_compare(source, std::exchange(batch, {}));
  }
  for (const auto& [file, batch] : by_file)
    if (!batch.empty()) evict_and_compare(source, batch);
}

void CacheStress::evict_and_compare(PageSource& source, const std::vector<ResidentBlock>& blocks) {
  const EntryKey key = blocks.front().file.key;
  std::vector<uint32_t> blknos;
  for (const ResidentBlock& block : blocks) blknos.push_back(first_blkno(key) + block.blkno);
  const auto stored = wait_for_pages(source, block_file(key), blknos, evictor_.horizon_lsn());
  for (size_t i = 0; i < blocks.size(); ++i) {
    std::byte local[kBlockSize];
    // If evict() succeeds, `local` holds exactly the evicted page. Had PostgreSQL written the block since
    // is_evictable() selected it, evict() would fail: a new write becomes evictable only when the write clock
    // (write_clock.h) advances, and only this thread advances it.
    if (!file_.read(blocks[i].snapshot.slot, local) || !evictor_.evict(blocks[i])) continue;
    const Result<Bytes>& page = stored.at(blknos[i]);
    // Storage may have dropped the relation before PostgreSQL removes the file. If the page is really lost,
    // PostgreSQL's next read of it fails.
    if (!page) continue;
    const std::optional<std::string> difference = compare_(block_file(key), blknos[i], local, *page);
    if (!difference) continue;
    ++compared_;
    if (difference->empty()) continue;
    ++differences_;
    log::error("an evicted block differs from the page in storage", {{"file", cache_path_of(key)},
                                                                     {"blkno", blknos[i]},
                                                                     {"difference", *difference},
                                                                     {"lsn", evictor_.horizon_lsn()}});
  }
}

void CacheStress::add_metrics(CacheMetrics& metrics) const {
  metrics.stress_compared = compared_.load();
  metrics.stress_differences = differences_.load();
}

}  // namespace helium::vfs
