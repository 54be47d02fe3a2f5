#include "pageserver/ingest/ingest.h"

#include "pageserver/layer/read_tier.h"
#include "pageserver/format.h"
#include "common/redo/side_effects.h"
#include "pageserver/changes/new_tuples.h"
#include <bit>
#include "common/pg/wal/long_record.h"

namespace helium::pageserver {

// The handler of each resource manager. A record without a handler changes only blocks, SLRU pages and counters, which
// apply() processes for all records.
const Ingest::RmgrEntry Ingest::kRmgrTable[pg::kLastBuiltinRmgr + 1] = {
    /* xlog */ {&Ingest::on_xlog},
    /* xact */ {&Ingest::on_xact},
    /* smgr */ {&Ingest::on_smgr},
    /* clog */ {&Ingest::on_clog},
    /* dbase */ {&Ingest::on_dbase},
    /* tblspc */ {&Ingest::on_tblspc},
    /* multixact */ {&Ingest::on_multixact},
    /* relmap */ {&Ingest::on_relmap},
    /* standby */ {nullptr},
    /* heap2 */ {nullptr},
    /* heap */ {nullptr},
    /* btree */ {nullptr},
    /* hash */ {nullptr},
    /* gin */ {nullptr},
    /* gist */ {nullptr},
    /* seq */ {nullptr},
    /* spgist */ {nullptr},
    /* brin */ {nullptr},
    /* commit_ts */ {&Ingest::on_commit_ts},
    /* replorigin */ {&Ingest::on_repl_origin},
    /* generic */ {nullptr},
    /* logicalmsg */ {&Ingest::on_logical_message},
};

Result<std::unique_ptr<Ingest>> Ingest::start(std::shared_ptr<layer::TimelineStore> store, const PageReader& reader,
                                              IngestState state, std::function<Timestamp()> clock) {
  HELIUM_ASSIGN(pg::ControlFile control, reader.control_file(state.last_record_lsn));
  HELIUM_ASSIGN(const auto stored, store->reader().get_latest(layer::Key::wal_position(), state.last_record_lsn));
  HELIUM_ASSIGN(const WalPosition last_position, stored ? decode_wal_position(stored->bytes) : WalPosition());
  std::unique_ptr<Ingest> ingest(new Ingest(std::move(store), reader, std::move(state), std::move(control)));
  ingest->clock_ = std::move(clock);
  ingest->commit_time_ = last_position.time;
  ingest->commit_lsn_ = last_position.commit_lsn;
  HELIUM_ASSIGN(ingest->source_batch_, source_batch_at(*ingest->store_, ingest->state_.last_record_lsn));
  return ingest;
}

Ingest::Ingest(std::shared_ptr<layer::TimelineStore> store, const PageReader& reader, IngestState state,
               pg::ControlFile control)
    : store_(std::move(store)),
      reader_(reader),
      pg_version_(reader.pg_version()),
      state_(std::move(state)),
      control_(std::move(control)),
      auxiliary_key_(pg::auxiliary_key(control_.mock_authentication_nonce(),
                                       std::as_bytes(std::span(store_->timeline_id().bytes)))),
      counters_(state_.checkpoint, pg_version_),
      rel_sizes_(reader),
      slru_sizes_(reader),
      stored_position_lsn_(state_.last_record_lsn) {
  // stored_checkpoint_ stays empty, so the first record stores the checkpoint again. That is harmless.
}

WalPosition Ingest::position() const {
  return {state_.last_record_start,
          state_.checkpoint.next_full_xid,
          state_.checkpoint.next_multi,
          state_.checkpoint.next_multi_offset,
          commit_time_,
          commit_lsn_};
}

Status Ingest::store_position() {
  if (stored_position_lsn_ >= state_.last_record_lsn) return {};
  WalPosition last = position();
  last.arrival = to_pg_time(clock_());
  const Bytes value = encode(last);
  const layer::Put put{layer::Key::wal_position(), layer::ValueKind::kData, true, value};
  stored_position_lsn_ = state_.last_record_lsn;
  return store_->writer().write(state_.last_record_lsn, {&put, 1});
}

Status Ingest::ingest(const pg::WalRecordView& view, bool store_position) {
  HELIUM_TRY(pg::decode_record(view.bytes, pg_version_, decoded_));
  const pg::DecodedRecord& record = decoded_;
  ownership_ = store_->ownership();
  // A new branch may not know its previous record or its counters (see timeline.cc). It then accepts a shutdown
  // checkpoint as its first record without checking the link to the previous record. Every compute begins by writing
  // such a checkpoint, which contains all counters. Only shard 0 needs exact counters, so the others accept any record.
  const bool may_be_first = !state_.last_record_start.is_valid() &&
                            (!is_shard_zero() || (record.rmgr == static_cast<uint8_t>(pg::Rmgr::kXlog) &&
                                                  record.op() == redo::kXlogCheckpointShutdown));
  if (record.prev_lsn != state_.last_record_start && !may_be_first)
    return fail(ErrorCode::kCorrupt,
                fmt::format("the WAL record at {} links to a previous record at {}, but the last ingested record "
                            "starts at {}",
                            view.start_lsn, record.prev_lsn, state_.last_record_start));
  const std::tuple last_commit{commit_lsn_, commit_time_, source_batch_};
  auto applied = apply({record, view}, store_position);
  last_version_count_ = writer_.puts().size();
  // Free the memory of a large record now, because the next record may never come.
  if (last_version_count_ > RelSizes::kMaxEntries || view.bytes.size() > pg::kLongRecordBytes) {
    writer_ = {};
    rel_sizes_.reset();
    slru_sizes_.reset();
  }
  if (!applied) {
    std::tie(commit_lsn_, commit_time_, source_batch_) = last_commit;
    roll_back();
    // The record may have read a page that the shard has just given up.
    if (ownership_ != store_->ownership()) return ingest(view, store_position);
    return fail(std::move(applied).error().context(
        fmt::format("ingest {} at {} that ends at {}", pg::record_type_name(record.rmgr, record.info, pg_version_),
                    view.start_lsn, view.end_lsn)));
  }
  return {};
}

// Stores an image of each page that has had many WAL records since its last image, so that reads replay fewer records.
// Each image replaces the record at the same LSN, which is safe because readers cannot see that LSN yet.
Status Ingest::put_hot_images(const pg::DecodedRecord& record, Lsn lsn) {
  for (const layer::Key& key : hot_pages_.count_puts(writer_.puts())) {
    if (key.kind() == layer::KeyKind::kRelBlock && moves_row_into(record, key.blkno())) continue;
    // Each attempt reads all records of a failing page, so the distance between attempts doubles.
    if (const auto missed = missed_images_.find(key);
        missed != missed_images_.end() && !std::has_single_bit(++missed->second))
      continue;
    // Readers are waiting for the WAL that is being ingested, so do not delay it with reads from the object store.
    const layer::ReadTierLimit limit(layer::ReadTier::kDisk);
    const auto page = reader_.reconstruct_page(key, lsn);
    if (missed_images_.size() > 1024) missed_images_.clear();
    if (!page && !is_retryable(page.error()))
      missed_images_.emplace(key, 1);
    else
      missed_images_.erase(key);
    // Skip a page that cannot be reconstructed now. Either its redo fails anyway, or it needs the object store and the
    // next flush creates its image.
    if (!page) continue;
    const layer::Put image{key, layer::ValueKind::kImage, true, *page};
    HELIUM_TRY(store_->writer().write(lsn, {&image, 1}));
  }
  return {};
}

bool Ingest::lists_files(ByteView record) {
  const uint8_t op = load<uint8_t>(&record[16]) & 0xF0;
  switch (static_cast<pg::Rmgr>(record[17])) {
    case pg::Rmgr::kDbase:
    case pg::Rmgr::kTblspc: return true;
    case pg::Rmgr::kClog:
    case pg::Rmgr::kCommitTs: return op == redo::kSlruTruncate;
    case pg::Rmgr::kMultixact: return op == redo::kMultixactTruncateId;
    case pg::Rmgr::kXlog: return op == redo::kXlogParameterChange;
    default: return false;
  }
}

Status Ingest::check_changed_files() const {
  const size_t files = rel_sizes_.changed_count() + writer_.puts().size();
  if (files <= reader_.limits().files()) return {};
  return exceeds_memory_budget(fmt::format("the record changes at least {} files", files));
}

// Discards the in-memory changes of a failed record. The store still has the earlier state, because nothing was
// written.
void Ingest::roll_back() {
  counters_ = Counters(state_.checkpoint, pg_version_);
  stored_checkpoint_.reset();
  rel_sizes_.reset();
  slru_sizes_.reset();
  origins_.clear();
  if (control_before_) control_ = std::move(*control_before_);
}

Status Ingest::apply(const RecordContext& context, bool store_position) {
  control_before_.reset();
  writer_.start(context.view.bytes);
  rel_sizes_.start_record(context.view.end_lsn);
  slru_sizes_.start_record(context.view.end_lsn);

  if (context.record.rmgr <= pg::kLastBuiltinRmgr)
    if (const Handler effects = kRmgrTable[context.record.rmgr].effects) HELIUM_TRY((this->*effects)(context));
  HELIUM_TRY(put_blocks(context));
  HELIUM_TRY(put_vm_effects(context));
  if (redo::changes_only_blocks(context.record) && stored_checkpoint_) {
    counters_.apply_header(context.record);
  } else {
    HELIUM_TRY(put_slru_effects(context));
    HELIUM_TRY(counters_.apply(context.record, control_.track_commit_timestamp()));
    store_position |= put_checkpoint(context);
    note_commit(context);
  }
  rel_sizes_.flush(writer_);
  if (store_position || context.view.end_lsn - stored_position_lsn_ >= kPositionDistanceBytes) put_position(context);
  writer_.drop_foreign(ownership_);
  // A reader loads each record of a page as a whole. PostgreSQL's long records are shortened or divided by now.
  const auto is_long = [](const layer::Put& put) {
    return put.key.is_block() && put.bytes.size() > pg::kLongRecordBytes;
  };
  if (context.view.bytes.size() > pg::kLongRecordBytes && std::ranges::any_of(writer_.puts(), is_long))
    return fail(ErrorCode::kCorrupt, "the record is too long for a change of a page");
  HELIUM_TRY(writer_.write(*store_, context.view.end_lsn));
  HELIUM_TRY(put_hot_images(context.record, context.view.end_lsn));
  store_->writer().settle(context.view.end_lsn);

  state_.last_record_start = context.view.start_lsn;
  state_.last_record_lsn = context.view.end_lsn;
  state_.checkpoint = counters_.checkpoint();
  return {};
}

}  // namespace helium::pageserver
