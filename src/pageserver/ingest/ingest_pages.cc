// Ingests pages that the compute sends in logical messages (common/pg/page/page_message.h).
//
// The compute copies a page without taking PostgreSQL's locks, so a message may be stale when it arrives. That is
// normal. The decision to ignore it depends only on stored data, so every pageserver that ingests this WAL accepts the
// same pages.

#include "pageserver/ingest/ingest.h"
#include "common/pg/page/free_space_map.h"

namespace helium::pageserver {

using layer::Key;

Status Ingest::put_page_from_message(const pg::PageMessage& message) {
  const pg::RelTag& rel = message.rel;
  HELIUM_ASSIGN(const auto main, rel_sizes_.get(with_fork(rel, pg::Fork::kMain)));
  HELIUM_ASSIGN(const auto init, rel_sizes_.get(with_fork(rel, pg::Fork::kInit)));
  if (!main || init || main->created_or_truncated_lsn > message.copied_lsn) return {};
  Bytes page(message.page.begin(), message.page.end());
  if (rel.forknum == pg::Fork::kFsm) {
    if (message.blkno >= pg::fsm_nblocks_for(main->nblocks)) return {};
    // Clear the entries for blocks past the stored end of the relation. The compute may have added blocks that it never
    // used, and those are not in the WAL.
    pg::clamp_fsm_page(page, message.blkno, main->nblocks);
  } else {
    HELIUM_ASSIGN(const bool is_unwritten, is_unwritten_block(rel, message.blkno));
    if (!is_unwritten) return {};
  }
  HELIUM_TRY(rel_sizes_.extend_to_include(rel, message.blkno, writer_));
  writer_.put_image(Key::rel_block(rel, message.blkno), std::move(page));
  return {};
}

// Returns true if no WAL record has written the block yet, so that a page from a compute's logical message may be
// stored for it. A message must not overwrite a WAL-logged page, because it can be older: an index build logs its pages
// from shared buffers, while the compute reads the pages for its messages from the relation file, which is updated
// later.
Result<bool> Ingest::is_unwritten_block(const pg::RelTag& rel, uint32_t blkno) {
  // The page LSN that a GiST index build sets on pages that it has not WAL-logged yet (GistBuildLSN). Other index
  // builds leave it at 0.
  constexpr Lsn kBuildLsn{1};
  HELIUM_ASSIGN(const auto size, rel_sizes_.get(rel));
  if (!size || (size->copied_from && blkno < size->copied_from->nblocks)) return false;
  if (blkno >= size->nblocks) return true;
  if (!ownership_.owns(rel, blkno)) return false;  // The size is not affected, so only the owner needs to know.
  const auto page = reader_.reconstruct_page(Key::rel_block(rel, blkno), state_.last_record_lsn);
  if (!page && page.error().code != ErrorCode::kRedo) return fail(page.error());
  return page && pg::page_lsn(*page) <= kBuildLsn;
}

// Truncates a free space map. Its upper pages may then overstate the free space, which PostgreSQL corrects when it
// notices.
Status Ingest::truncate_free_space_map(const pg::RelTag& map, uint32_t main_nblocks) {
  const uint32_t nblocks = pg::fsm_nblocks_for(main_nblocks);
  HELIUM_ASSIGN(const auto size, rel_sizes_.get(map));
  if (!size || size->nblocks < nblocks) return {};
  if (is_shard_zero()) {
    const Key last = Key::rel_block(map, nblocks - 1);
    HELIUM_ASSIGN(Bytes page, reader_.reconstruct_page(last, state_.last_record_lsn));
    pg::clamp_fsm_page(page, nblocks - 1, main_nblocks);
    writer_.put_image(last, std::move(page));
  }
  return rel_sizes_.truncate(map, nblocks);
}

}  // namespace helium::pageserver
