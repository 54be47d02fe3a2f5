#include "pageserver/ingest/cluster_image.h"

#include <fcntl.h>

#include <algorithm>

#include "common/io/durable_file.h"
#include "pageserver/format.h"
#include "pageserver/read/values.h"
#include "common/pg/files/data_dir.h"
#include "common/pg/files/origin_file.h"
#include "common/pg/page/page.h"
#include "common/pg/wal/wal_stream.h"
#include "common/redo/side_effects.h"
#include "pageserver/ingest/backup_pages.h"
#include "common/base/failpoint.h"

namespace helium::pageserver {
namespace {

namespace fs = std::filesystem;
using layer::Key;
using layer::ValueKind;

Status add_page(layer::ImageImport& import, const Key& key, ByteView page) {
  if (pg::page_all_zero(page)) return import.add(key, ValueKind::kZeroPage, {});
  return import.add(key, ValueKind::kImage, page);
}

// Calls `visit` for each page of a file. Zeros after the last whole page come from a failed extension and are ignored,
// as PostgreSQL ignores them.
Status for_each_page_of_file(const fs::path& path, uint64_t bytes, ImageProgress& progress,
                             const std::function<Status(uint32_t, MutableByteView)>& visit) {
  HELIUM_ASSIGN(const Fd file, open_file(path, O_RDONLY | O_NOFOLLOW));
  Bytes page;
  for (uint64_t at = 0; at < bytes; at += pg::kBlockSize) {
    if (progress.canceled)
      return fail(ErrorCode::kCanceled, "the import was canceled, or its tenant was removed from this "
                                        "pageserver");
    page.resize(std::min<uint64_t>(pg::kBlockSize, bytes - at));
    HELIUM_TRY(pread_exact(file, page, at));
    if (page.size() == pg::kBlockSize)
      HELIUM_TRY(visit(static_cast<uint32_t>(at / pg::kBlockSize), page));
    else if (page != Bytes(page.size()))
      return fail(ErrorCode::kCorrupt, path.string() + " ends inside a page", "Restore the file from a backup.");
    progress.done_bytes += page.size();
  }
  return {};
}

Result<Bytes> read_or_empty(const fs::path& path) {
  Result<Bytes> content = read_file(path);
  if (!content && content.error().code == ErrorCode::kNotFound) return Bytes();
  return content;
}

}  // namespace

Result<ClusterImage> ClusterImage::open(const fs::path& data_dir) {
  HELIUM_ASSIGN(const std::string version, read_text_file(data_dir / "PG_VERSION"));
  HELIUM_ASSIGN(const int pg_version, pg::parse_version_file(version));
  HELIUM_ASSIGN(const Bytes control_bytes, read_file(data_dir / "global" / "pg_control"));
  HELIUM_ASSIGN(pg::ControlFile control, pg::ControlFile::parse(control_bytes, pg_version));
  HELIUM_ASSIGN(const Bytes label, read_or_empty(data_dir / "backup_label"));
  if (!control.is_shut_down() || !label.empty())
    return fail(ErrorCode::kInvalid, data_dir.string() + " needs recovery",
                "Start PostgreSQL on the data directory, and stop it cleanly.");
  ClusterImage image(data_dir, pg_version, std::move(control));
  HELIUM_TRY(image.find_end_lsn());
  HELIUM_ASSIGN(image.files_, ClusterFiles::list(data_dir, pg_version, image.control_.catalog_version()));
  return image;
}

Result<ClusterImage> ClusterImage::open_backup(const fs::path& data_dir, BackupPages& backup, Lsn previous_record,
                                               ByteView checkpoint) {
  const int pg_version = backup.start.pg_version;
  HELIUM_ASSIGN(const Bytes control_bytes, read_file(data_dir / "global" / "pg_control"));
  HELIUM_ASSIGN(pg::ControlFile control, pg::ControlFile::parse(control_bytes, pg_version));
  if (control.data_checksums() != backup.start.has_checksums)
    return fail(ErrorCode::kInvalid, "the source's setting data_checksums changed during the copy");
  // The file is copied last, so its own checkpoint may be a later one.
  HELIUM_ASSIGN(const pg::Checkpoint counters, pg::decode_checkpoint(checkpoint, pg_version));
  control.set_shutdown_checkpoint(previous_record, counters, counters.time);
  ClusterImage image(data_dir, pg_version, std::move(control));
  image.backup_ = &backup;
  image.end_lsn_ = backup.start.start_lsn;
  HELIUM_ASSIGN(image.files_,
                ClusterFiles::list(data_dir, pg_version, image.control_.catalog_version(), &backup.large_files));
  return image;
}

// Finds the end of the shutdown checkpoint record. Reads page by page, because the record may continue in the next
// segment.
Status ClusterImage::find_end_lsn() {
  pg::WalStreamDecoder decoder(control_.checkpoint_lsn(), pg_version_, pg::LongRecords::kHeaderOnly);
  while (!end_lsn_.is_valid()) {
    const Lsn at = decoder.fed_lsn();
    const std::string name = pg::wal_segment_name(control_.checkpoint().this_tli, pg::wal_segment_number(at));
    HELIUM_ASSIGN(const Fd segment, open_file(data_dir_ / "pg_wal" / name, O_RDONLY));
    Bytes wal(pg::kWalPageSize - pg::wal_page_offset(at));
    HELIUM_TRY(pread_exact(segment, wal, pg::wal_segment_offset(at)));
    decoder.feed(wal);
    auto record = decoder.next();
    if (!record) return fail(std::move(record).error().context("read the shutdown checkpoint in " + name));
    if (*record) end_lsn_ = (*record)->end_lsn;
  }
  return {};
}

Status ClusterImage::check_page(const pg::RelTag& rel, uint32_t blkno, MutableByteView page) const {
  if (pg::page_all_zero(page)) return {};
  const bool has_header = !pg::page_is_new(page) && pg::page_header_valid(page);
  if (!has_header || (data_checksums() && pg::page_stored_checksum(page) != pg::page_checksum(page, blkno))) {
    if (rel.forknum != pg::Fork::kVm) {
      return fail(ErrorCode::kCorrupt,
                  fmt::format("block {} of relation {} has a wrong {}", blkno, rel, has_header ? "checksum" : "header"),
                  "Repair the source cluster, or import a backup.");
    }
    // Replace a damaged visibility map page with an empty one, as PostgreSQL does. Such a page may be torn by a crash,
    // and an empty one is always valid.
    pg::page_init(page, 0);
  }
  if (pg::page_lsn(page) <= end_lsn_) return {};
  return fail(ErrorCode::kCorrupt,
              fmt::format("block {} of relation {} has LSN {}, which is later than the end of "
                          "WAL at {}",
                          blkno, rel, pg::page_lsn(page), end_lsn_),
              "WAL is missing or was reset. Import a complete backup, or use pg_dump.");
}

Status ClusterImage::import_relations(layer::ImageImport& import, ImageProgress& progress) const {
  const auto add_from_backup = [&](const pg::RelTag& rel, uint32_t blkno, ByteView page) -> Status {
    HELIUM_ASSIGN(const layer::Put value, backup_->value_of(rel, blkno, page));
    return import.add(value.key, value.kind, value.bytes);
  };
  std::map<pg::RelTag, uint32_t> next_blocks, repeated;
  const auto repeat_page = [&](const pg::RelTag& rel, MutableByteView page, uint32_t count) -> Status {
    progress.total_bytes += uint64_t{count} * page.size();
    for (uint32_t& blkno = repeated[rel]; blkno < count; ++blkno, progress.done_bytes += page.size()) {
      store<uint64_t>(page.last(8).data(), blkno);
      HELIUM_TRY(add_page(import, Key::rel_block(rel, blkno), page));
    }
    return {};
  };
  const std::optional<uint64_t> repetitions = failpoint_number(Failpoint::kImportRepeatsPage);
  for (const auto& [file, bytes] : files_.rel_bytes) {
    if (backup_ != nullptr) {
      uint32_t& next = next_blocks[file.rel];
      for (; next < file.segno * pg::kRelSegBlocks; ++next) HELIUM_TRY(add_from_backup(file.rel, next, {}));
      next += static_cast<uint32_t>(bytes / pg::kBlockSize);
      if (backup_->large_files.contains(file)) continue;
    }
    const fs::path path = files_.databases.at({file.rel.spcnode, file.rel.dbnode}) / pg::rel_file_name(file);
    HELIUM_TRY(for_each_page_of_file(path, bytes, progress, [&](uint32_t number, MutableByteView page) -> Status {
      const uint32_t blkno = file.segno * pg::kRelSegBlocks + number;
      if (backup_ != nullptr) return add_from_backup(file.rel, blkno, page);
      HELIUM_TRY(check_page(file.rel, blkno, page));
      if (repetitions && as_text(page).ends_with("repeatme")) return repeat_page(file.rel, page, *repetitions);
      return add_page(import, Key::rel_block(file.rel, blkno), page);
    }));
  }
  for (const auto& [rel, nblocks] : files_.fork_blocks)
    HELIUM_TRY(import.add(Key::rel_size(rel), ValueKind::kData,
                          encode(RelSizeValue{std::max(nblocks, repeated[rel]), false, {}})));
  return {};
}

Status ClusterImage::import_slrus(layer::ImageImport& import, ImageProgress& progress) const {
  for (const auto& [segment, bytes] : files_.slru_bytes) {
    HELIUM_TRY(for_each_page_of_file(data_dir_ / pg::slru_path(segment, pg_version_), bytes, progress,
                                     [&](uint32_t number, MutableByteView page) {
                                       return add_page(import, Key::slru_block(segment, number), page);
                                     }));
    const SlruSizeValue size{static_cast<uint32_t>(bytes / pg::kBlockSize)};
    HELIUM_TRY(import.add(Key::slru_size(segment), ValueKind::kData, encode(size)));
  }
  return {};
}

Status ClusterImage::import_dirs(layer::ImageImport& import) const {
  for (const uint32_t spcnode : files_.tablespaces) {
    HELIUM_ASSIGN(const Bytes location, read_or_empty(data_dir_ / fmt::format("pg_tblspc/{}.location", spcnode)));
    HELIUM_TRY(import.add(Key::db_dir(spcnode, 0), ValueKind::kData, location));
  }
  for (const auto& [ids, dir] : files_.databases) {
    const auto [spcnode, dbnode] = ids;
    HELIUM_ASSIGN(const Bytes map, read_or_empty(dir / "pg_filenode.map"));
    if (!map.empty()) HELIUM_TRY(import.add(Key::relmap(spcnode, dbnode), ValueKind::kData, map));
    const DbDirValue kind = map.empty() ? DbDirValue::kRelationsOnly : DbDirValue::kWholeDatabase;
    if (dbnode != 0) HELIUM_TRY(import.add(Key::db_dir(spcnode, dbnode), ValueKind::kData, encode(kind)));
  }
  return {};
}

// Imports prepared transactions and the progress of replication origins.
Status ClusterImage::import_transactions(layer::ImageImport& import) const {
  for (const auto& [xid, path] : files_.twophase) {
    HELIUM_ASSIGN(const Bytes state, read_file(path));
    HELIUM_TRY(
        import.add(Key::twophase(redo::widen_xid(xid, control_.checkpoint().next_full_xid)), ValueKind::kData, state));
  }
  HELIUM_ASSIGN(const Bytes file, read_or_empty(data_dir_ / pg::kOriginFile));
  if (file.empty()) return {};
  HELIUM_ASSIGN(const auto origins, pg::decode_origin_file(file));
  for (const pg::OriginProgress& origin : origins)
    HELIUM_TRY(import.add(Key::repl_origin(origin.origin_id), ValueKind::kData,
                          encode(ReplOriginValue{origin.remote_lsn, end_lsn_})));
  return {};
}

pg::Checkpoint ClusterImage::first_checkpoint() const {
  pg::Checkpoint checkpoint = control_.checkpoint();
  checkpoint.this_tli = checkpoint.prev_tli = 1;
  return checkpoint;
}

Status ClusterImage::import_content(layer::ImageImport& import, ImageProgress& progress) const {
  progress.total_bytes = files_.block_bytes();
  HELIUM_TRY(import_relations(import, progress));
  HELIUM_TRY(import_slrus(import, progress));
  HELIUM_TRY(import_dirs(import));
  HELIUM_TRY(import_transactions(import));
  const pg::Checkpoint checkpoint = first_checkpoint();
  HELIUM_TRY(import.add(Key::checkpoint(), ValueKind::kData, pg::encode_checkpoint(checkpoint, pg_version_)));
  const WalPosition position{control_.checkpoint_lsn(), checkpoint.next_full_xid, checkpoint.next_multi,
                             checkpoint.next_multi_offset, 0};
  return import.add(Key::wal_position(), ValueKind::kData, encode(position));
}

Status ClusterImage::finish_with_new_identity(layer::ImageImport& import) const {
  const Lsn record_start = control_.checkpoint_lsn();
  const pg::Checkpoint checkpoint = first_checkpoint();
  pg::ControlFile control = control_;
  control.set_shutdown_checkpoint(record_start, checkpoint, checkpoint.time);
  pg::assign_new_identity(control);
  if (backup_ != nullptr) control.set_system_identifier(backup_->start.system_id);  // Its WAL already has this one.
  HELIUM_TRY(import.add(Key::control_file(), ValueKind::kData, control.encode()));
  return import.finish(encode(
      TimelineMetadata{pg_version_, control.system_identifier(), IngestState{record_start, end_lsn_, checkpoint, {}}}));
}

Status ClusterImage::import_into(layer::TimelineStore& store, ImageProgress& progress) const {
  HELIUM_ASSIGN(const auto import, store.writer().begin_import());
  HELIUM_TRY(import_content(*import, progress));
  return finish_with_new_identity(*import);
}

}  // namespace helium::pageserver
