// Restores the BRIN revmaps of a database created by CREATE DATABASE … STRATEGY wal_log.
//
// That strategy logs each page as a standard page. All entries of a revmap page lie in the hole of a standard page, so
// the WAL omits them. An empty revmap with existing summaries causes wrong results later. When the revmap grows over a
// page of summaries, PostgreSQL moves them and makes each one valid again, even if it is stale, and index scans then
// miss rows. A stock standby, and a stock server after a crash, have the same problem.
//
// The WAL does not name the source database. However, the image keeps the LSN of the source page, and every change of a
// revmap page raises that LSN. A page with the same block number, relation number and LSN is therefore the source or an
// unchanged copy of it, and ingest takes the entries from there. If no such page exists, the new page stays empty. If a
// candidate cannot be read, reads of the new page fail too (PageReader::redo_rel) until a complete image of it arrives.
//
// Source: PostgreSQL 15 bufmgr.c RelationCopyStorageUsingBuffer, brin_revmap.c, brin_pageops.c brin_evacuate_page.

#include <algorithm>

#include "pageserver/ingest/ingest.h"
#include "common/redo/index/brin_page.h"

namespace helium::pageserver {

using layer::Key;
using layer::KeyRange;
using layer::Version;

namespace {

constexpr size_t kContentEnd = pg::kBlockSize - redo::kBrinSpecialSize;

}  // namespace

Result<bool> Ingest::fill_copied_revmap(const pg::BlockRef& ref, MutableByteView page) {
  if (ref.rel.forknum != pg::Fork::kMain || !redo::is_brin_revmap_page(page) || redo::has_brin_revmap_entries(page))
    return true;
  Bytes logged(pg::kBlockSize);
  HELIUM_TRY(pg::restore_image(*ref.image, logged));
  const Lsn source_lsn = pg::page_lsn(logged);
  if (source_lsn == Lsn()) return true;

  std::vector<pg::RelTag> candidates;
  const KeyRange dirs{Key::db_dir(0, 0), Key::db_dir(UINT32_MAX, UINT32_MAX)};
  HELIUM_TRY(store_->reader().scan_latest(dirs, state_.last_record_lsn, [&](const Key& dir, const Version&) {
    if (dir.dbnode() != 0 && dir.dbnode() != ref.rel.dbnode)
      candidates.push_back({dir.spcnode(), dir.dbnode(), ref.rel.relnode, pg::Fork::kMain});
    return true;
  }));
  bool is_complete = true;
  for (const pg::RelTag& candidate : candidates) {
    HELIUM_ASSIGN(const auto size, reader_.rel_size(candidate, state_.last_record_lsn));
    if (!size || ref.blkno >= size->nblocks) continue;
    const auto source = reader_.get_rel_page(candidate, *size, ref.blkno, state_.last_record_lsn);
    if (!source) {
      if (source.error().code == ErrorCode::kIo || is_retryable(source.error()))
        return fail(Error(source.error()));  // The error may be temporary, so the record is retried.
      is_complete = false;
      continue;
    }
    if (!redo::is_brin_revmap_page(source->view()) || pg::page_lsn(source->view()) != source_lsn) continue;
    std::ranges::copy(source->view().first(kContentEnd).subspan(pg::kPageHeaderSize),
                      page.begin() + pg::kPageHeaderSize);
    return true;
  }
  return is_complete;
}

}  // namespace helium::pageserver
