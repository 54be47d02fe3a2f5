#include "compute/sequences.h"

#include "pg/page.h"

namespace helium::compute {

std::optional<Bytes> sequence_behind_its_log(ByteView page) {
  constexpr uint32_t kSeqMagic = 0x1717;
  constexpr size_t kHoffAt = 22;                // HeapTupleHeaderData.t_hoff
  constexpr size_t kTupleHeader = 23;
  constexpr size_t kLogCountAt = 8;             // FormData_pg_sequence_data: last_value, log_cnt, is_called
  constexpr size_t kDataSize = 8 + 8 + 1;
  constexpr size_t kSpecialSize = 8;
  if (page.size() != pg::kBlockSize || !pg::page_header_valid(page)) return {};
  if (!pg::page_lsn(page).is_valid()) return {};  // never logged
  const size_t special = load<uint16_t>(page.data() + pg::kPdSpecialAt);
  if (special != pg::kBlockSize - kSpecialSize || load<uint32_t>(page.data() + special) != kSeqMagic) return {};
  if (load<uint16_t>(page.data() + pg::kPdLowerAt) != pg::kPageHeaderSize + pg::kItemIdSize) return {};
  const uint32_t item = load<uint32_t>(page.data() + pg::kPageHeaderSize);
  const size_t offset = item & 0x7FFF, length = item >> 17;
  if (offset < pg::kPageHeaderSize + pg::kItemIdSize || offset + length > special || length < kTupleHeader) return {};
  const ByteView tuple = page.subspan(offset, length);
  const size_t data = load<uint8_t>(tuple.data() + kHoffAt);
  if (data < kTupleHeader || data + kDataSize > length) return {};
  if (load<int64_t>(tuple.data() + data + kLogCountAt) == 0) return {};
  Bytes behind(tuple.begin(), tuple.end());
  store<int64_t>(behind.data() + data + kLogCountAt, 0);  // so that the next nextval() logs
  return behind;
}

std::vector<SequenceState> read_sequences(vfs::CacheServer& cache) {
  std::vector<SequenceState> sequences;
  cache.inspector().visit_files([&](const vfs::CachedFile& file) {
    const auto* rel = std::get_if<pg::RelTag>(&file.what);
    if (rel == nullptr || rel->forknum != pg::Fork::kMain || file.segno != 0 || file.nblocks != 1 || file.unlogged) return;
    bool written = false;
    cache.inspector().visit_blocks(file.what, [&](const vfs::CachedBlock& block) { written |= block.written; });
    if (!written) return;
    pg::RelTag init = *rel;
    init.forknum = pg::Fork::kInit;
    if (cache.inspector().nblocks(init)) return;  // unlogged, and made in this life
    const Result<Bytes> page = cache.inspector().read_block(file.what, 0);
    if (!page) return;
    if (std::optional<Bytes> tuple = sequence_behind_its_log(*page)) sequences.push_back({*rel, std::move(*tuple)});
  });
  return sequences;
}

}  // namespace helium::compute
