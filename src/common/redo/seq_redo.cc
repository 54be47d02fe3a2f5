// Redo of RM_SEQ_ID: the page of a sequence is rebuilt whole from the record.
// Source: PostgreSQL 15 sequence.c, sequence.h (sequence_xlog.h since 18); the same in 14 to 18.

#include "common/redo/rmgr_redo.h"

namespace helium::redo {

Status redo_seq(const BlockRedo& redo) {
  constexpr uint32_t kSeqMagic = 0x1717;
  // The size of xl_seq_rec, which identifies the relation and precedes the tuple.
  constexpr size_t kSeqRecordSize = 12;
  if (redo.record.op() != 0x00 || redo.ref.id != 0)
    return redo_error("unexpected block reference for this record type");
  if (!redo.ref.will_init) return redo_error("block reference of a sequence page lacks the WILL_INIT flag");
  HELIUM_TRY(redo.check_main_data_size(kSeqRecordSize));
  pg::page_init(redo.page, sizeof(kSeqMagic));
  store(redo.page.data() + pg::page_special(redo.page), kSeqMagic);
  HELIUM_TRY(add_item(redo.page, redo.record.main_data.subspan(kSeqRecordSize), 1, AddMode::kIndex));
  redo.set_lsn();
  return {};
}

}  // namespace helium::redo
