// Pages that logical messages of the compute's carry (pg/page_message.h).
//
// A page is copied without any of PostgreSQL's locks, so its message may come too late. That is ordinary, and judged by what
// is stored alone: each pageserver that ingests this WAL takes the same ones.

#include "pageserver/ingest.h"
#include "pg/free_space_map.h"

namespace helium::pageserver {

using layer::Key;

Status Ingest::put_carried_page(const pg::PageMessage& message) {
  const pg::RelTag& rel = message.rel;
  HELIUM_ASSIGN(const auto main, rel_sizes_.get(with_fork(rel, pg::Fork::kMain)));
  HELIUM_ASSIGN(const auto init, rel_sizes_.get(with_fork(rel, pg::Fork::kInit)));
  if (!main || init || main->reshaped_lsn > message.copied_lsn) return {};
  Bytes page(message.page.begin(), message.page.end());
  if (rel.forknum == pg::Fork::kFsm) {
    if (message.blkno >= pg::fsm_nblocks_for(main->nblocks)) return {};
    pg::clamp_fsm_page(page, message.blkno, main->nblocks);  // blocks that were added and never used are not logged
  } else {
    HELIUM_ASSIGN(const bool is_free, awaits_first_record(rel, message.blkno));
    if (!is_free) return {};
  }
  HELIUM_TRY(rel_sizes_.extend_to_hold(rel, message.blkno, out_));
  out_.put_image(Key::rel_block(rel, message.blkno), std::move(page));
  return {};
}

// A build logs its pages out of shared buffers. The file, which messages are copied from, stays older for long.
Result<bool> Ingest::awaits_first_record(const pg::RelTag& rel, uint32_t blkno) {
  constexpr Lsn kBuildLsn{1};  // GistBuildLSN; other builds leave 0
  HELIUM_ASSIGN(const auto size, rel_sizes_.get(rel));
  if (!size || (size->copied_from && blkno < size->copied_from->nblocks)) return false;
  if (blkno >= size->nblocks) return true;
  const auto page = reader_.page_of_key(Key::rel_block(rel, blkno), state_.last_record_lsn);
  if (!page && page.error().code != ErrorCode::kRedo) return fail(page.error());
  return page && pg::page_lsn(*page) <= kBuildLsn;
}

// Upper pages may promise too much afterwards: PostgreSQL corrects them when it finds out.
Status Ingest::truncate_free_space_map(const pg::RelTag& map, uint32_t main_nblocks) {
  const uint32_t nblocks = pg::fsm_nblocks_for(main_nblocks);
  HELIUM_ASSIGN(const auto size, rel_sizes_.get(map));
  if (!size || size->nblocks < nblocks) return {};
  const Key last = Key::rel_block(map, nblocks - 1);
  HELIUM_ASSIGN(Bytes page, reader_.page_of_key(last, state_.last_record_lsn));
  pg::clamp_fsm_page(page, nblocks - 1, main_nblocks);
  out_.put_image(last, std::move(page));
  return rel_sizes_.truncate(map, nblocks);
}

}  // namespace helium::pageserver
