// Ingests the records for databases, tablespaces and relation maps.

#include <algorithm>

#include "pageserver/read/copy_chain.h"
#include "pageserver/ingest/ingest.h"
#include "common/redo/side_effects.h"

namespace helium::pageserver {

using layer::Key;
using layer::KeyRange;
using layer::Version;

Status Ingest::on_dbase(const RecordContext& context) {
  HELIUM_ASSIGN(redo::DbaseRecord dbase, redo::parse_dbase(context.record, pg_version_));
  switch (dbase.op) {
    case redo::DbaseOp::kCreateFileCopy:
      return copy_database(dbase.src_spcnode, dbase.src_dbnode, dbase.spcnode, dbase.dbnode);
    case redo::DbaseOp::kCreateWalLog:  // The pages, forks and relation map follow in separate records.
      writer_.put_data(Key::db_dir(dbase.spcnode, dbase.dbnode), encode(DbDirValue::kWholeDatabase));
      return {};
    case redo::DbaseOp::kDrop:
      std::ranges::sort(dbase.drop_spcnodes);  // A forged record may repeat a tablespace.
      dbase.drop_spcnodes.erase(std::unique(dbase.drop_spcnodes.begin(), dbase.drop_spcnodes.end()),
                                dbase.drop_spcnodes.end());
      for (const uint32_t spcnode : dbase.drop_spcnodes) HELIUM_TRY(drop_database(spcnode, dbase.dbnode));
      return {};
  }
  return {};
}

// Copies a database by linking each target fork to its source. The cost depends on the number of relations, not on
// their size.
Status Ingest::copy_database(uint32_t from_spcnode, uint32_t from_dbnode, uint32_t to_spcnode, uint32_t to_dbnode) {
  // Read the source as of before this record, so that even a copy onto itself is well-defined.
  const Lsn source_lsn = state_.last_record_lsn;
  HELIUM_ASSIGN(const auto source, reader_.list_rels(from_spcnode, from_dbnode, source_lsn));
  HELIUM_ASSIGN(const auto map, store_->reader().get_latest(Key::relmap(from_spcnode, from_dbnode), source_lsn));

  HELIUM_ASSIGN(const auto dir, store_->reader().get_latest(Key::db_dir(from_spcnode, from_dbnode), source_lsn));
  HELIUM_TRY(drop_database(to_spcnode, to_dbnode));  // Remove what an earlier database with this OID left there.
  // Only a database's directory in its default tablespace has a PG_VERSION file. The copy gets one only if the source
  // directory has one.
  const bool is_full_database = !dir || dir->kind != layer::ValueKind::kData || is_whole_database(dir->bytes.view());
  writer_.put_data(Key::db_dir(to_spcnode, to_dbnode),
                   encode(is_full_database ? DbDirValue::kWholeDatabase : DbDirValue::kRelationsOnly));
  if (map && map->kind == layer::ValueKind::kData)
    writer_.put_data(Key::relmap(to_spcnode, to_dbnode), map->bytes.to_bytes());
  ForkCopier copier(reader_, source, source_lsn, writer_);
  for (const PageReader::RelFork& fork : source) {
    const pg::RelTag target{to_spcnode, to_dbnode, fork.rel.relnode, fork.rel.forknum};
    rel_sizes_.set_created_or_truncated(target, copier.copy(fork, target));
    HELIUM_TRY(check_changed_files());
  }
  return {};
}

Status Ingest::drop_database(uint32_t spcnode, uint32_t dbnode) {
  HELIUM_ASSIGN(const auto rels, reader_.list_rels(spcnode, dbnode, Lsn::max()));
  for (const PageReader::RelFork& fork : rels) rel_sizes_.drop(fork.rel);
  for (const Key& key : {Key::db_dir(spcnode, dbnode), Key::relmap(spcnode, dbnode)}) {
    HELIUM_ASSIGN(const auto existing, store_->reader().get_latest(key, Lsn::max()));
    if (existing && existing->kind != layer::ValueKind::kTombstone) writer_.put_tombstone(key);
  }
  return check_changed_files();
}

// A tablespace is stored as the directory key (spcnode, 0), with its path as the value.
Status Ingest::on_tblspc(const RecordContext& context) {
  HELIUM_ASSIGN(const redo::TblspcRecord tablespace, redo::parse_tblspc(context.record));
  const Key key = Key::db_dir(tablespace.spcnode, 0);
  if (tablespace.create) {
    const ByteView path = as_bytes(tablespace.path);
    writer_.put_data(key, Bytes(path.begin(), path.end()));
    return {};
  }
  std::vector<uint32_t> databases;
  const KeyRange dirs{key.next(), Key::db_dir(tablespace.spcnode, UINT32_MAX).next()};
  HELIUM_TRY(store_->reader().scan_latest(dirs, Lsn::max(), [&](const Key& dir, const Version&) {
    databases.push_back(dir.dbnode());
    return true;
  }));
  for (const uint32_t dbnode : databases) HELIUM_TRY(drop_database(tablespace.spcnode, dbnode));
  writer_.put_tombstone(key);
  return {};
}

// Creates a database's directory in an additional tablespace. PostgreSQL does that for the first relation there
// (TablespaceCreateDbspace), without a separate WAL record.
Status Ingest::make_database_dir(const pg::RelTag& rel) {
  if (rel.spcnode == pg::kDefaultTablespace || rel.spcnode == pg::kGlobalTablespace) return {};
  const Key key = Key::db_dir(rel.spcnode, rel.dbnode);
  HELIUM_ASSIGN(const auto existing, store_->reader().get_latest(key, Lsn::max()));
  if (!existing || existing->kind == layer::ValueKind::kTombstone)
    writer_.put_data(key, encode(DbDirValue::kRelationsOnly));
  return {};
}

Status Ingest::on_relmap(const RecordContext& context) {
  HELIUM_ASSIGN(const redo::RelmapUpdate update, redo::parse_relmap_update(context.record));
  writer_.put_data(Key::relmap(update.spcnode, update.dbnode), Bytes(update.map.begin(), update.map.end()));
  return {};
}

}  // namespace helium::pageserver
