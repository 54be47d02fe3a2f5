// Declares the redo function of each resource manager. Each has its own file, and redo.cc dispatches to them.
//
// On entry, `page` is the old page or zeros. Its content is valid afterwards only if the function succeeds. Each
// function sets the page LSN itself, because not every record changes it. Errors are kRedo and state only the cause.
// redo.cc adds the record and page.

#pragma once

#include "common/redo/page_edit.h"
#include "common/redo/redo.h"

namespace helium::redo {

// The arguments for replaying one block reference of one record. It does not own any of them.
struct BlockRedo {
  const pg::DecodedRecord& record;
  const pg::BlockRef& ref;
  const RedoContext& context;
  MutableByteView page;

  // Sets the page LSN to the end of the record.
  void set_lsn() const { pg::set_page_lsn(page, context.record_end_lsn); }
  // Fails unless the block's WILL_INIT flag equals `expected`.
  Status check_will_init(bool expected) const {
    if (ref.will_init != expected) return redo_error("block reference {} has an incorrect WILL_INIT flag", ref.id);
    return {};
  }
  // Fails unless the record's main data has at least `size` bytes. Call it before reading fields.
  Status check_main_data_size(size_t size) const {
    if (record.main_data.size() < size)
      return redo_error("main data is too short: {} bytes, expected at least {}", record.main_data.size(), size);
    return {};
  }
  // Reads a field at a byte offset of the main data. Does not check bounds.
  template <typename T>
  T main_field(size_t offset) const {
    return load<T>(record.main_data.data() + offset);
  }
};

Status redo_heap(const BlockRedo& redo);     // heap_redo.cc
Status redo_heap2(const BlockRedo& redo);    // heap2_redo.cc
Status redo_btree(const BlockRedo& redo);    // btree_redo.cc
Status redo_seq(const BlockRedo& redo);      // seq_redo.cc
Status redo_generic(const BlockRedo& redo);  // generic_redo.cc
Status redo_brin(const BlockRedo& redo);     // brin_redo.cc
Status redo_hash(const BlockRedo& redo);     // hash_redo.cc
Status redo_gin(const BlockRedo& redo);      // gin_redo.cc
Status redo_gist(const BlockRedo& redo);     // gist_redo.cc
Status redo_spgist(const BlockRedo& redo);   // spgist_redo.cc
// Applies a record to a visibility map page that it references as a block: HEAP2/VISIBLE, or a heap record of 17 and
// later. Defined in vm_redo.cc.
Status redo_vm_block(const BlockRedo& redo);

// Prefixes the error with text like "redo: HEAP/INSERT at 1663/5/16385 blk 3, LSN 0/1A2B3C4: ". Defined in redo.cc.
Error with_redo_context(Error error, const pg::DecodedRecord& record, const RedoContext& context);

// For some hash and GiST records, PostgreSQL changes a page after it has logged the page's full image. These functions
// apply those remaining changes after the image was restored (rule 19 in docs/internals/invariants.md).
Status finish_hash_image(const BlockRedo& redo);  // hash_redo.cc
Status finish_gist_image(const BlockRedo& redo);  // gist_redo.cc

}  // namespace helium::redo
