#include "compute/agent/postgres/free_space_maps.h"

#include <algorithm>

#include "common/base/crc32c.h"

namespace helium::compute {
namespace {

// Returns the written free space map blocks in ascending order.
std::vector<FreeSpaceMaps::Block> written_map_blocks(const vfs::CacheInspector& cache) {
  std::vector<FreeSpaceMaps::Block> blocks;
  cache.visit_files([&](const vfs::CachedFile& file) {
    const auto* rel = std::get_if<pg::RelTag>(&file.what);
    if (rel == nullptr || rel->forknum != pg::Fork::kFsm || file.segno != 0) return;
    // Skip unlogged relations.
    if (cache.nblocks(pg::RelTag{rel->spcnode, rel->dbnode, rel->relnode, pg::Fork::kInit})) return;
    cache.visit_blocks(file.what, [&](const vfs::CachedBlock& block) {
      if (block.written) blocks.emplace_back(*rel, block.blkno);
    });
  });
  std::ranges::sort(blocks);
  return blocks;
}

}  // namespace

FreeSpaceMaps::Changes FreeSpaceMaps::changes(const vfs::CacheInspector& cache, const pg::AuxiliaryKey& key, Lsn copied_lsn,
                                              size_t most_bytes) {
  std::vector<Block> blocks = written_map_blocks(cache);
  std::erase_if(told_, [&](const auto& told) { return !std::ranges::binary_search(blocks, told.first); });
  std::ranges::rotate(blocks, std::ranges::upper_bound(blocks, last_told_));
  Changes changes;
  size_t bytes = 0;
  for (const Block& block : blocks) {
    const Result<Bytes> page = cache.read_block(block.first, block.second);
    if (!page) continue;
    const uint32_t checksum = Crc32c().add(*page).value();
    if (const auto told = told_.find(block); told != told_.end() && told->second == checksum) continue;
    changes.is_all = bytes < most_bytes;
    if (!changes.is_all) break;
    pg::PageMessage message{block.first, block.second, copied_lsn};
    std::ranges::copy(*page, message.page.begin());
    changes.messages.push_back(pg::encode_page_message(message, key).to_bytes());
    changes.checksums.emplace_back(block, checksum);
    bytes += changes.messages.back().size();
  }
  return changes;
}

void FreeSpaceMaps::note_told(const Changes& changes) {
  for (const auto& [block, checksum] : changes.checksums) {
    told_[block] = checksum;
    last_told_ = block;
  }
}

}  // namespace helium::compute
