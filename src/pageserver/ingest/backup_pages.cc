#include "pageserver/ingest/backup_pages.h"

#include "common/pg/page/page.h"
#include "pageserver/format.h"

namespace helium::pageserver {

Result<layer::Put> BackupPages::value_of(const pg::RelTag& rel, uint32_t blkno, ByteView page) {
  constexpr size_t kUnknownPagesMax = 16 << 20;
  const layer::Key key = layer::Key::rel_block(rel, blkno);
  if (!page.empty()) {
    if (pg::page_all_zero(page)) return layer::Put{key, layer::ValueKind::kZeroPage, true, {}};
    const bool is_intact = !pg::page_is_new(page) && pg::page_header_valid(page) &&
                           (!start.has_checksums || pg::page_stored_checksum(page) == pg::page_checksum(page, blkno));
    // Bits of a visibility map are cleared without an image, but the records can be repeated, and an empty map is
    // valid.
    if (is_intact && (pg::page_lsn(page) <= start.start_lsn || rel.forknum == pg::Fork::kVm))
      return layer::Put{key, layer::ValueKind::kImage, true, page};
    if (rel.forknum == pg::Fork::kVm) {
      static const Bytes empty_map = [] {
        Bytes map(pg::kBlockSize);
        pg::page_init(map, 0);
        return map;
      }();
      return layer::Put{key, layer::ValueKind::kImage, true, empty_map};
    }
  }
  if (unknown_.size() == kUnknownPagesMax)
    return fail(ErrorCode::kInvalid, "more than 128 GB of pages changed during the copy",
                "Copy at a quieter time, or with a higher rate limit.");
  unknown_.push_back(key);
  return layer::Put{key, layer::ValueKind::kData, true, {}};
}

Status BackupPages::check_none_unknown(const PageReader& reader, Lsn lsn) const {
  for (const layer::Key& key : unknown_) {
    const Result<Bytes> page = reader.reconstruct_page(key, lsn);
    if (page || page.error().code == ErrorCode::kNotFound) continue;
    if (page.error().code != ErrorCode::kCorrupt) return fail(page.error());
    return fail(
        ErrorCode::kCorrupt,
        fmt::format(
            "block {} of relation {} is damaged or missing in the source's backup, and its WAL does not replace it",
            key.blkno(), key.rel()),
        "Check the source with pg_amcheck, and copy it again.");
  }
  return {};
}

}  // namespace helium::pageserver
