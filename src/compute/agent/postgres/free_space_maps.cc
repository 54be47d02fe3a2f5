#include "compute/agent/postgres/free_space_maps.h"

#include <algorithm>

#include "common/base/crc32c.h"

namespace helium::agent {
namespace {

// Returns the written free space map blocks in ascending order.
std::vector<FreeSpaceMaps::Block> written_map_blocks(const vfs::CacheInspector& cache) {
  std::vector<FreeSpaceMaps::Block> blocks;
  cache.visit_files([&](const vfs::CachedFile& file) {
    const auto* rel = std::get_if<pg::RelTag>(&file.id);
    if (rel == nullptr || rel->forknum != pg::Fork::kFsm || file.segno != 0) return;
    // Skip unlogged relations.
    if (cache.nblocks(pg::RelTag{rel->spcnode, rel->dbnode, rel->relnode, pg::Fork::kInit})) return;
    cache.visit_blocks(file.id, [&](const vfs::CachedBlock& block) {
      if (block.written) blocks.emplace_back(*rel, block.blkno);
    });
  });
  std::ranges::sort(blocks);
  return blocks;
}

}  // namespace

FreeSpaceMaps::Changes FreeSpaceMaps::changes(const vfs::CacheInspector& cache, const pg::AuxiliaryKey& key,
                                              Lsn copied_lsn, size_t max_bytes) {
  std::vector<Block> blocks = written_map_blocks(cache);
  std::erase_if(saved_, [&](const auto& saved) { return !std::ranges::binary_search(blocks, saved.first); });
  std::ranges::rotate(blocks, std::ranges::upper_bound(blocks, last_saved_));
  Changes changes;
  size_t bytes = 0;
  for (const Block& block : blocks) {
    const Result<Bytes> page = cache.read_block(block.first, block.second);
    if (!page) continue;
    const uint32_t checksum = Crc32c().add(*page).value();
    if (const auto saved = saved_.find(block); saved != saved_.end() && saved->second == checksum) continue;
    changes.is_complete = bytes < max_bytes;
    if (!changes.is_complete) break;
    pg::PageMessage message{block.first, block.second, copied_lsn};
    std::ranges::copy(*page, message.page.begin());
    changes.messages.push_back(pg::encode_page_message(message, key).to_bytes());
    changes.checksums.emplace_back(block, checksum);
    bytes += changes.messages.back().size();
  }
  return changes;
}

void FreeSpaceMaps::mark_saved(const Changes& changes) {
  for (const auto& [block, checksum] : changes.checksums) {
    saved_[block] = checksum;
    last_saved_ = block;
  }
}

}  // namespace helium::agent
