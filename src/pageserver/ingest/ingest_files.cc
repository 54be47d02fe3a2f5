// Ingests two-phase files, the control file, the checkpoint and WAL positions.

#include "pageserver/ingest/ingest.h"
#include "common/redo/side_effects.h"
#include "common/redo/xact_record.h"
#include "pageserver/ingest/commit_times.h"

namespace helium::pageserver {

using layer::Key;

Status Ingest::on_xlog(const RecordContext& context) {
  if (context.record.op() != redo::kXlogParameterChange) return {};
  const bool tracked = control_.track_commit_timestamp();
  control_before_ = control_;
  HELIUM_TRY(control_.apply_parameter_change(context.record.main_data));
  writer_.put_data(Key::control_file(), control_.encode());
  if (tracked && !control_.track_commit_timestamp()) return stop_commit_ts();
  if (!tracked && control_.track_commit_timestamp()) return start_commit_ts();
  return {};
}

Status Ingest::on_xact(const RecordContext& context) {
  const pg::DecodedRecord& record = context.record;
  if (redo::xact_op(record.info) == redo::kXactPrepare) {
    HELIUM_ASSIGN(const redo::XactPrepare prepare, redo::parse_xact_prepare(record, pg_version_));
    const uint64_t full_xid = redo::widen_xid(prepare.xid, counters_.checkpoint().next_full_xid);
    writer_.put_data(Key::twophase(full_xid), redo::twophase_file(prepare.state));
    return advance_origin(context, prepare.origin_id, prepare.origin_lsn, false);
  }
  if (!redo::is_xact_end(record)) return {};
  HELIUM_ASSIGN(const redo::XactEnd end, redo::parse_xact_end(record, pg_version_));
  if (end.prepared)
    writer_.put_tombstone(Key::twophase(redo::widen_xid(end.xid, counters_.checkpoint().next_full_xid)));
  for (const pg::RelTag& rel : end.dropped_rels) HELIUM_TRY(drop_rel(rel));
  if (end.has_origin) return advance_origin(context, end.origin_id, end.origin_lsn, false);
  return {};
}

namespace {

bool is_checkpoint(const pg::DecodedRecord& record) {
  return record.rmgr == static_cast<uint8_t>(pg::Rmgr::kXlog) &&
         (record.op() == redo::kXlogCheckpointShutdown || record.op() == redo::kXlogCheckpointOnline);
}

bool is_prepare(const pg::DecodedRecord& record) {
  return record.rmgr == static_cast<uint8_t>(pg::Rmgr::kXact) && redo::xact_op(record.info) == redo::kXactPrepare;
}

bool is_commit(const pg::DecodedRecord& record) {
  const uint8_t op = redo::xact_op(record.info);
  return redo::is_xact_end(record) && (op == redo::kXactCommit || op == redo::kXactCommitPrepared);
}

// Returns the checkpoint without the fields that every WalPosition contains.
pg::Checkpoint without_position_counters(pg::Checkpoint checkpoint) {
  checkpoint.next_full_xid = 0;
  checkpoint.next_multi = 0;
  checkpoint.next_multi_offset = 0;
  return checkpoint;
}

}  // namespace

bool Ingest::put_checkpoint(const RecordContext& context) {
  const pg::Checkpoint& checkpoint = counters_.checkpoint();
  const bool other_fields_changed =
      !stored_checkpoint_ || without_position_counters(checkpoint) != without_position_counters(*stored_checkpoint_);
  if (other_fields_changed) {
    writer_.put_data(Key::checkpoint(), pg::encode_checkpoint(checkpoint, pg_version_));
    stored_checkpoint_ = checkpoint;
  }
  // Only shard 0 chooses branch points and looks up times.
  if (!is_shard_zero()) return false;
  return other_fields_changed || redo::is_xact_end(context.record) || is_prepare(context.record) ||
         is_checkpoint(context.record);
}

void Ingest::note_commit(const RecordContext& context) {
  if (!is_commit(context.record)) return;
  commit_lsn_ = context.view.end_lsn;
  commit_time_ = redo::xact_end_time(context.record).value_or(commit_time_);
  if (source_batch_.next_xid != 0 && source_batch_.next_xid == context.record.xid) {
    source_batch_ = source_batch_.committed(commit_lsn_, from_pg_time(commit_time_) + kClockSkewMax);
    writer_.put_data(Key::source_times(), encode(source_batch_));
  }
}

void Ingest::put_position(const RecordContext& context) {
  const pg::Checkpoint& checkpoint = counters_.checkpoint();
  writer_.put_data(Key::wal_position(),
                   encode(WalPosition{context.view.start_lsn, checkpoint.next_full_xid, checkpoint.next_multi,
                                      checkpoint.next_multi_offset, commit_time_, commit_lsn_, to_pg_time(clock_())}));
  stored_position_lsn_ = context.view.end_lsn;
}

}  // namespace helium::pageserver
