// Applies one WAL record to one page, in C++ and without a PostgreSQL process.
//
// To reconstruct a page at an LSN, start from its newest base at or before that LSN, and apply all later records for
// that page in order. A base is an image, a zero page, or a record for which redo_initializes_page() is true. Each call
// takes one page and the whole record, because the absence of other block references can affect the result.
//
// Units: pages are 8192 bytes. An LSN is the end of the record (EndRecPtr), which is the value stored in pd_lsn.
// Errors: kRedo if the record does not fit the page, is malformed, or lacks a check image that its resource manager
// needs. A check image is the copy of the page that wal_consistency_checking logs. After an error the page is
// unchanged. Records and pages are untrusted: nothing outside them is read or written, and their size bounds every
// loop.
// Threads: all functions are pure and can be called from any thread.
// docs/internals/redo.md lists which records are replayed natively and which use the check image.
// Source: PostgreSQL 15 xlog.c, xlogutils.c, visibilitymap.c. Each resource manager's file lists its own sources.

#pragma once

#include <cstdint>
#include <functional>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/pg/rel.h"
#include "common/pg/wal/wal_record.h"

namespace helium::redo {

struct RedoContext {
  Lsn record_end_lsn;
  int pg_version = 15;  // The major version of PostgreSQL that wrote the record.
  // True if data checksums or wal_log_hints were enabled when the record was written. It matters only if
  // redo_depends_on_hint_logging() is true.
  bool data_checksums_or_wal_log_hints = false;
  uint32_t blkno = 0;  // The block number, within `rel`, of the page being reconstructed.
  pg::RelTag rel;
};

enum class RedoBase : uint8_t {
  kNeedsOldPage,  // apply the record to the page as it was before
  kFromZero,      // the old page does not matter, so pass a zero page
};
// Returns whether redo of this block needs the previous version of the page.
RedoBase redo_base(const pg::DecodedRecord& record, const pg::BlockRef& ref);
// Returns whether redo_base() is kFromZero. That holds for WILL_INIT, a full-page image with BKPIMAGE_APPLY, and the
// check image of a custom resource manager. The caller must still run redo_block(), because some GiST and hash records
// change the page after its image is restored.
bool redo_initializes_page(const pg::DecodedRecord& record, const pg::BlockRef& ref);

// Returns whether the reference leaves its page unchanged, so that no page version needs to be stored. That is the case
// for an FPI_FOR_HINT record without an image.
bool redo_has_no_effect(const pg::DecodedRecord& record, const pg::BlockRef& ref);

// Returns whether the redo of this record may read RedoContext::data_checksums_or_wal_log_hints. That is the case for
// records that mark a heap page all-visible: HEAP2/VISIBLE, and such prune records since PostgreSQL 19.
bool redo_depends_on_hint_logging(const pg::DecodedRecord& record, int pg_version);

// Applies the record to `page` (8192 bytes, the old page or zeros). As in PostgreSQL, a page whose LSN is at or after
// the record's end is left unchanged, unless the record rebuilds it from scratch.
// `context.rel` and `context.blkno` normally equal ref.rel and ref.blkno. For a copied database they identify the page
// in the copy.
Status redo_block(const pg::DecodedRecord& record, const pg::BlockRef& ref, const RedoContext& context,
                  MutableByteView page);

// Like redo_block(), but the page may be partly modified after an error. Use it if the page is discarded on error.
Status redo_block_in_place(const pg::DecodedRecord& record, const pg::BlockRef& ref, const RedoContext& context,
                           MutableByteView page);

// Returns whether Helium replays this resource manager's records itself, which it does for all built-in ones. For a
// custom resource manager, the endpoint must log check images (wal_consistency_checking).
bool redo_is_native(uint8_t rmgr);

// Returns whether the check image (the copy of the page that wal_consistency_checking logs) is used as the page instead
// of running redo. That is so only for custom resource managers.
bool redo_takes_check_image(const pg::DecodedRecord& record, const pg::BlockRef& ref);

// ---- Visibility map pages that a record changes without a block reference ----

// A page of a visibility map; `rel.forknum` is kVm.
struct VmPage {
  pg::RelTag rel;
  uint32_t blkno = 0;
  friend auto operator<=>(const VmPage&, const VmPage&) = default;
};
// Calls `callback` for each visibility map page that the record changes without referencing it. There are at most two,
// and they are distinct. This covers heap records that clear bits, and SMGR/TRUNCATE, which clears the tail of a map
// page. Referenced map pages are ordinary blocks and are not reported. The caller must store the record as a version of
// the page only if the page exists. For a malformed record, reports the pages that can be determined.
void for_each_vm_effect(const pg::DecodedRecord& record, int pg_version, const std::function<void(VmPage)>& callback);

// Applies the record to a page reported by for_each_vm_effect(). context.rel and context.blkno identify the map page.
// As in PostgreSQL, an all-zero page stays all zero and the page LSN does not change.
Status redo_vm_side_effect(const pg::DecodedRecord& record, const RedoContext& context, MutableByteView vm_page);

inline constexpr uint8_t kVmAllVisible = 0x01;
inline constexpr uint8_t kVmAllFrozen = 0x02;
inline constexpr uint8_t kVmAllBits = 0x03;
inline constexpr uint32_t kHeapBlocksPerVmPage = (8192 - 24) * 4;  // HEAPBLOCKS_PER_PAGE = 32672

constexpr uint32_t vm_blkno_of(uint32_t heap_blkno) { return heap_blkno / kHeapBlocksPerVmPage; }
// Returns the all-visible and all-frozen bits of a heap block. `vm_page` is the visibility map page that covers it.
uint8_t get_vm_bits(ByteView vm_page, uint32_t heap_blkno);
// Clears `flags` in the heap block's bits and returns whether any of them was set. The page LSN does not change.
bool clear_vm_bits(MutableByteView vm_page, uint32_t heap_blkno, uint8_t flags);
// Describes how truncating a heap relation changes its visibility map. `nblocks` is the number of map pages that
// remain.
struct VmTruncation {
  uint32_t nblocks = 0;
  // True if the last remaining map page has bits for truncated heap blocks, which must be cleared.
  bool clears_tail = false;
};
VmTruncation vm_truncation(uint32_t heap_nblocks);

// ---- SLRU pages: clog, multixact offsets and members, commit timestamps ---------------------------------------

struct SlruEffect {
  pg::SlruSegment segment;
  uint32_t page_in_segment = 0;  // 0 to 31
  bool will_init = false;        // The record zeroes the page, so its old content is not needed.
};
// Calls `callback` once for each SLRU page that the record writes. The record's size bounds the number of calls. A page
// past the end of its segment is created from zeros by the first effect on it. ZERO_OFF_PAGE is reported without
// `will_init`, because it preserves what an earlier CREATE_ID wrote to the page. Commit timestamp pages are always
// reported, so the caller must ignore kCommitTs while track_commit_timestamp is off.
// See common/redo/side_effects.h for the segments that TRUNCATE records remove. Returns kRedo if the record is
// malformed.
Status for_each_slru_effect(const pg::DecodedRecord& record, int pg_version,
                            const std::function<void(const SlruEffect&)>& callback);

// Applies the record to a page reported by for_each_slru_effect(). `page` is 8192 bytes, the old page or zeros.
Status redo_slru_page(const pg::DecodedRecord& record, const pg::SlruSegment& segment, uint32_t page_in_segment,
                      const RedoContext& context, MutableByteView page);

}  // namespace helium::redo
