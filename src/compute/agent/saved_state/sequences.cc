#include "compute/agent/saved_state/sequences.h"

#include "common/pg/page/page.h"
#include "common/pg/page/sequence_page.h"

namespace helium::agent {

std::optional<Bytes> lagging_sequence_tuple(ByteView page) {
  if (page.size() != pg::kBlockSize || !pg::page_header_valid(page)) return {};
  if (!pg::page_lsn(page).is_valid()) return {};  // A page without an LSN was never WAL-logged.
  const std::optional<pg::SequenceTuple> tuple = pg::find_sequence_tuple(page);
  if (!tuple || tuple->log_count == 0) return {};
  const ByteView bytes = page.subspan(tuple->offset, tuple->length);
  Bytes state(bytes.begin(), bytes.end());
  store<int64_t>(state.data() + (tuple->log_count_offset - tuple->offset), 0);  // Makes the next nextval() write WAL.
  return state;
}

std::vector<SequenceState> read_sequences(vfs::CacheServer& cache) {
  std::vector<SequenceState> sequences;
  cache.inspector().visit_files([&](const vfs::CachedFile& file) {
    const auto* rel = std::get_if<pg::RelTag>(&file.id);
    if (rel == nullptr || rel->forknum != pg::Fork::kMain || file.segno != 0 || file.nblocks != 1 || file.unlogged)
      return;
    bool written = false;
    cache.inspector().visit_blocks(file.id, [&](const vfs::CachedBlock& block) { written |= block.written; });
    if (!written) return;
    pg::RelTag init = *rel;
    init.forknum = pg::Fork::kInit;
    if (cache.inspector().nblocks(init)) return;  // Skip an unlogged relation that was created in this run.
    const Result<Bytes> page = cache.inspector().read_block(file.id, 0);
    if (!page) return;
    if (std::optional<Bytes> tuple = lagging_sequence_tuple(*page)) sequences.push_back({*rel, std::move(*tuple)});
  });
  return sequences;
}

}  // namespace helium::agent
