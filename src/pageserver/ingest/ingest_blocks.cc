// Ingests the blocks that a record references, and the visibility map pages that it changes without referencing them.

#include "pageserver/ingest/ingest.h"
#include "common/redo/redo.h"
#include "common/redo/side_effects.h"

namespace helium::pageserver {

using layer::Key;

namespace {

// Returns true if the image can be stored as a page. That holds only for the full-page image records of the XLOG
// resource manager (rule 19 in docs/internals/invariants.md), because their redo does not change the page after
// restoring it.
bool is_plain_image(const pg::DecodedRecord& record, const pg::BlockRef& ref) {
  return record.rmgr == static_cast<uint8_t>(pg::Rmgr::kXlog) && ref.image && ref.image->apply &&
         (record.op() == redo::kXlogFpi || record.op() == redo::kXlogFpiForHint);
}

}  // namespace

void Ingest::prefetch(ByteView wal, Lsn at, size_t records) {
  prefetch_hashes_.clear();
  pg::peek_block_refs(wal, at, records, [this](const pg::RelTag& rel, uint32_t blkno) {
    if (!ownership_.owns(rel, blkno)) return;
    const uint64_t hash = Key::rel_block(rel, blkno).hash();
    if (prefetch_hashes_.empty() || prefetch_hashes_.back() != hash) prefetch_hashes_.push_back(hash);
  });
  hot_pages_.prefetch(prefetch_hashes_);
  store_->writer().prefetch(prefetch_hashes_);
}

Status Ingest::put_blocks(const RecordContext& context) {
  for (const pg::BlockRef& ref : context.record.blocks) {
    if (ref.rel.forknum == pg::Fork::kFsm) continue;  // The compute sends FSM pages separately (ingest_pages.cc).
    if (redo::redo_has_no_effect(context.record, ref)) continue;
    HELIUM_TRY(put_block(context, ref));
  }
  return {};
}

Status Ingest::put_block(const RecordContext& context, const pg::BlockRef& ref) {
  // A block beyond the end of the fork must start from zeros, even if the store still has versions of it from before a
  // truncation or drop (rule 17 in docs/internals/invariants.md). `is_new` therefore sets will_init below.
  HELIUM_ASSIGN(const bool is_new, rel_sizes_.extend_to_include(ref.rel, ref.blkno, writer_));
  if (!ownership_.owns(ref.rel, ref.blkno)) return {};
  const Key key = Key::rel_block(ref.rel, ref.blkno);
  if (is_plain_image(context.record, ref)) {
    // Store each page separately, because the record may hold 32 pages and a reader needs only one.
    redo::RedoContext redo_context;
    redo_context.record_end_lsn = context.view.end_lsn;
    redo_context.pg_version = pg_version_;
    redo_context.blkno = ref.blkno;
    redo_context.rel = ref.rel;
    Bytes page(pg::kBlockSize);
    if (redo::redo_block_in_place(context.record, ref, redo_context, page)) {
      HELIUM_ASSIGN(const bool is_complete, fill_copied_revmap(ref, page));
      if (is_complete) {
        writer_.put_image(key, std::move(page));
        return {};
      }
    }
    // An image that cannot be restored is stored as a record, so that only reads of this page fail.
  }
  writer_.put_record(key, is_new || redo::redo_initializes_page(context.record, ref));
  return {};
}

Status Ingest::put_vm_effects(const RecordContext& context) {
  if (!is_shard_zero()) return {};
  Status status;
  redo::for_each_vm_effect(context.record, pg_version_, [&](const redo::VmPage& page) {
    if (!status) return;
    auto size = rel_sizes_.get(page.rel);
    if (!size) {
      status = fail(std::move(size).error());
      return;
    }
    // If the visibility map page does not exist, there are no bits to clear.
    if (*size && page.blkno < (*size)->nblocks) writer_.put_record(Key::rel_block(page.rel, page.blkno), false);
  });
  return status;
}

}  // namespace helium::pageserver
