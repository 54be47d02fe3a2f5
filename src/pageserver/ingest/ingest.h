// Ingest decodes one timeline's WAL, record by record, and writes the resulting key versions to its layer store.
//
// A table in ingest.cc selects the handler for each resource manager. The work is split across these files:
//   ingest_blocks.cc    blocks that the record references, and visibility map pages that it changes implicitly
//   ingest_revmaps.cc   the content of a copied database's BRIN revmaps, which the WAL omits
//   ingest_rels.cc      creation, truncation and drop of relations
//   ingest_slru.cc      clog, multixact and commit timestamp pages and segments
//   ingest_database.cc  databases, tablespaces, relation maps
//   ingest_origins.cc   progress of replication origins
//   ingest_auxiliary.cc files that the compute sends in logical messages
//   ingest_pages.cc     pages that the compute sends in logical messages (free space maps, index builds)
//   ingest_files.cc     two-phase files, the control file, WAL positions, the checkpoint
//   counters.h          the checkpoint's counters
//   rel_sizes.h         relation sizes, extension, gaps
// docs/internals/ingest.md lists the effect of each record type.
//
// A shard ingests every record and keeps all relation sizes, but writes and reads only its own keys
// (layer/ownership.h).
//
// A record is applied atomically. If ingest() fails, nothing of the record was written and the state is unchanged.
// Ingest does not detect a well-formed record that cannot be replayed. Reads of that record's pages fail later, and
// other pages are unaffected.
//
// ingest() returns kCorrupt if the record cannot be decoded or does not follow the previous one, kRedo if its contents
// are malformed, kInvalid if it exceeds StepLimits, or an error of the store. Not thread safe.

#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <utility>

#include "pageserver/layer/store.h"
#include "pageserver/ingest/counters.h"
#include "pageserver/read/hot_pages.h"
#include "pageserver/read/page_reader.h"
#include "pageserver/ingest/record_writer.h"
#include "pageserver/ingest/rel_sizes.h"
#include "pageserver/read/values.h"
#include "common/pg/files/auxiliary_file.h"
#include "common/pg/page/page_message.h"
#include "common/pg/wal/wal_record.h"
#include "common/pg/wal/wal_stream.h"
#include "pageserver/read/source_times.h"

namespace helium::pageserver {

class Ingest {
 public:
  // Ingest stores a WalPosition (the state that a compute or branch needs to start at a record's end) at least once per
  // this many bytes of WAL (rule 13 in docs/internals/invariants.md).
  static constexpr uint64_t kPositionDistanceBytes = 64 * 1024;

  // Starts ingest after `state`, which must match the store's content. `clock` provides the arrival times that are
  // stored in each WalPosition.
  static Result<std::unique_ptr<Ingest>> start(std::shared_ptr<layer::TimelineStore> store, const PageReader& reader,
                                               IngestState state, std::function<Timestamp()> clock);

  // Applies one record. With `store_position`, it also stores a WalPosition, so that a branch or a compute can start
  // exactly at the record's end.
  Status ingest(const pg::WalRecordView& record, bool store_position);

  // Prefetches the memory needed for the next `records` records in `wal`, which begins at LSN `at`. Changes no state.
  void prefetch(ByteView wal, Lsn at, size_t records);

  // Stores a WalPosition at the end of the last record, unless there is one already. Call it before a flush: the GC
  // cutoff may later be placed at the flushed LSN, and a branch must be able to start there.
  Status store_position();

  // Returns the state after the last ingested record. Ingest does not update its `history` field (the safekeepers' term
  // history), so the caller must do that.
  const IngestState& state() const { return state_; }
  IngestState& mutable_state() { return state_; }
  WalPosition position() const;
  // Returns the number of key versions that the last record has written.
  size_t last_version_count() const { return last_version_count_; }
  // Returns true if the record's memory and number of versions depend on the number of the branch's files instead of on
  // its length.
  static bool lists_files(ByteView record);

  // If the last record was a logical message that falsely claimed to come from the compute, returns why it was
  // rejected. The call clears the value.
  std::optional<pg::AuxiliaryDecodeStatus> take_rejected_message() {
    return std::exchange(rejected_message_, std::nullopt);
  }

 private:
  // The record that is being ingested.
  struct RecordContext {
    const pg::DecodedRecord& record;
    const pg::WalRecordView& view;
  };
  using Handler = Status (Ingest::*)(const RecordContext&);
  struct RmgrEntry {
    // The function that applies a record's effects on anything other than blocks, SLRU pages and counters. Null if the
    // resource manager has no such effects.
    Handler effects;
  };
  static const RmgrEntry kRmgrTable[pg::kLastBuiltinRmgr + 1];

  Ingest(std::shared_ptr<layer::TimelineStore> store, const PageReader& reader, IngestState state,
         pg::ControlFile control);

  Status apply(const RecordContext& context, bool store_position);
  Status put_hot_images(const pg::DecodedRecord& record, Lsn lsn);
  bool is_shard_zero() const { return ownership_.number == 0; }
  void roll_back();
  // Fails if the current record has changed more files than StepLimits allows.
  Status check_changed_files() const;

  // Defined in ingest_blocks.cc:
  Status put_blocks(const RecordContext& context);
  Status put_block(const RecordContext& context, const pg::BlockRef& ref);
  Status put_vm_effects(const RecordContext& context);
  // Defined in ingest_revmaps.cc:
  // Fills in the entries of a copied BRIN revmap page. Returns false if its source page cannot be read.
  Result<bool> fill_copied_revmap(const pg::BlockRef& ref, MutableByteView page);
  // Defined in ingest_rels.cc:
  Status on_smgr(const RecordContext& context);
  Status drop_rel(const pg::RelTag& any_fork);
  // Defined in ingest_slru.cc:
  Status put_slru_effects(const RecordContext& context);
  Status on_clog(const RecordContext& context);
  Status on_commit_ts(const RecordContext& context);
  Status on_multixact(const RecordContext& context);
  Status truncate_slru(const RecordContext& context, pg::SlruKind kind);
  Status start_commit_ts();
  Status stop_commit_ts();
  // Defined in ingest_database.cc:
  Status on_dbase(const RecordContext& context);
  Status copy_database(uint32_t from_spcnode, uint32_t from_dbnode, uint32_t to_spcnode, uint32_t to_dbnode);
  Status drop_database(uint32_t spcnode, uint32_t dbnode);
  Status make_database_dir(const pg::RelTag& rel);
  Status on_tblspc(const RecordContext& context);
  Status on_relmap(const RecordContext& context);
  // Defined in ingest_origins.cc:
  Status on_repl_origin(const RecordContext& context);
  Status advance_origin(const RecordContext& context, uint16_t origin_id, Lsn remote_lsn, bool allow_backward);

  // Defined in ingest_auxiliary.cc:
  Status on_logical_message(const RecordContext& context);
  Status put_auxiliary(const RecordContext& context, const pg::AuxiliaryMessage& message);
  struct AuxiliaryKeys {
    std::optional<layer::Key> existing;
    std::optional<layer::Key> unused;
  };
  Result<AuxiliaryKeys> find_auxiliary(std::string_view path, uint64_t piece_index) const;
  Status drop_auxiliary_pieces(std::string_view path, uint64_t first_index);

  // Defined in ingest_pages.cc:
  Status put_page_from_message(const pg::PageMessage& message);
  Result<bool> is_unwritten_block(const pg::RelTag& rel, uint32_t blkno);
  Status truncate_free_space_map(const pg::RelTag& map, uint32_t main_nblocks);

  // Defined in ingest_files.cc:
  Status on_xlog(const RecordContext& context);
  Status on_xact(const RecordContext& context);
  // Stores the checkpoint if it changed. Returns true if this record needs a WalPosition.
  bool put_checkpoint(const RecordContext& context);
  void note_commit(const RecordContext& context);
  void put_position(const RecordContext& context);

  const std::shared_ptr<layer::TimelineStore> store_;
  const PageReader& reader_;
  const int pg_version_;
  pg::BlockOwnership ownership_;  // The ownership of the store when the current record began.
  IngestState state_;
  pg::ControlFile control_;
  // If the current record changes the control file, this is its previous content, which roll_back() restores on
  // failure.
  std::optional<pg::ControlFile> control_before_;
  const pg::AuxiliaryKey auxiliary_key_;
  Counters counters_;
  RelSizes rel_sizes_;
  SlruSizes slru_sizes_;
  pg::DecodedRecord decoded_;  // Reused for every record, to avoid allocations.
  RecordWriter writer_;
  std::vector<uint64_t> prefetch_hashes_;  // The key hashes that prefetch() prefetches.
  HotPages hot_pages_;
  // For pages whose redo fails, how often an image has been due since then.
  std::map<layer::Key, uint64_t> missed_images_;
  size_t last_version_count_ = 0;
  // Caches the progress (remote LSN) of each replication origin, by origin id. An empty value means that the origin
  // does not exist.
  std::map<uint16_t, std::optional<Lsn>> origins_;
  std::optional<pg::AuxiliaryDecodeStatus> rejected_message_;
  std::optional<pg::Checkpoint> stored_checkpoint_;  // The checkpoint that was last written to the store.
  Lsn stored_position_lsn_;
  std::function<Timestamp()> clock_;
  SourceBatch source_batch_;
  int64_t commit_time_ = 0;  // The time in the last commit record.
  Lsn commit_lsn_;           // The end of the last commit record.
};

}  // namespace helium::pageserver
