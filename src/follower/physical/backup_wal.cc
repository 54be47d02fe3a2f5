#include "follower/physical/backup_wal.h"

#include "common/pg/files/control_file.h"
#include "common/pg/wal/wal_position.h"
#include "common/redo/side_effects.h"
#include "follower/physical/wal_rewriter.h"

namespace helium::follower {

Status BackupWal::add(const pg::WalRecordView& view) {
  if (!seen_.end_lsn.is_valid()) seen_.previous_record = previous_of(view.bytes);
  seen_.end_lsn = view.end_lsn;
  const bool is_checkpoint = is_xlog_record(view.bytes, redo::kXlogCheckpointOnline) ||
                             is_xlog_record(view.bytes, redo::kXlogCheckpointShutdown);
  const bool is_database = rmgr_of(view.bytes) == static_cast<uint8_t>(pg::Rmgr::kDbase);
  if (!is_checkpoint && !is_database && templates_.empty()) return {};
  HELIUM_ASSIGN(const pg::DecodedRecord record, pg::decode_record(view.bytes, pg_version_));
  const auto note_change = [&](uint32_t database) {
    if (templates_.contains(database)) template_changed_at_ = std::min(template_changed_at_, view.start_lsn);
  };
  for (const pg::BlockRef& block : record.blocks) note_change(block.rel.dbnode);
  if (is_database) {
    HELIUM_ASSIGN(const redo::DbaseRecord change, redo::parse_dbase(record, pg_version_));
    note_change(change.dbnode);
    if (change.op == redo::DbaseOp::kCreateFileCopy) templates_.insert(change.src_dbnode);
  }
  if (is_checkpoint) {
    HELIUM_ASSIGN(const pg::Checkpoint checkpoint, pg::decode_checkpoint(record.main_data, pg_version_));
    const std::string_view bytes = as_text(record.main_data);
    if (pg::as_record_end(checkpoint.redo) == start_lsn_) seen_.checkpoint.assign(bytes.begin(), bytes.end());
  }
  return {};
}

Result<std::optional<wire::BackupEnd>> BackupWal::finish(Lsn end_lsn) const {
  if (template_changed_at_ < end_lsn)
    return fail(ErrorCode::kInvalid,
                "a database was moved, or was used as a template and then changed, during the copy");
  if (seen_.checkpoint.empty() || seen_.end_lsn < pg::as_record_end(end_lsn)) return std::nullopt;
  return seen_;
}

}  // namespace helium::follower
