#include "common/redo/copied_maps.h"

#include <algorithm>

#include "common/pg/page/page.h"
#include "common/redo/index/brin_page.h"
#include "common/redo/side_effects.h"

namespace helium::redo {

namespace {

// Returns the content of a map page, between the header and the special area. A visibility map has no special area.
std::span<std::byte> content(Bytes& page) {
  return std::span(page).subspan(pg::kPageHeaderSize, pg::page_special(page) - pg::kPageHeaderSize);
}

Bytes all_ones_page(bool is_visibility_map) {
  Bytes page(pg::kBlockSize);
  is_visibility_map ? pg::page_init(page, 0) : init_brin_page(page, kBrinRevmapPage);
  std::ranges::fill(content(page), std::byte{0xFF});
  return page;
}

// Returns whether a full-page image omits the whole content of a visibility map or BRIN revmap page. That happens when
// such a page is logged as a standard page, because its content lies in the hole between pd_lower and pd_upper.
bool lacks_content(const pg::BlockImage& image, uint32_t special_size) {
  return image.hole_offset == pg::kPageHeaderSize &&
         image.hole_length == pg::kBlockSize - pg::kPageHeaderSize - special_size;
}

bool is_revmap_without_content(const pg::BlockImage& image) {
  if (!lacks_content(image, kBrinSpecialSize)) return false;
  Bytes page(pg::kBlockSize);
  return pg::restore_image(image, page) && is_brin_revmap_page(page);
}

}  // namespace

Bytes& CopiedMaps::find_or_add(const MapPage& page, const PredatesWal& predates_wal) {
  auto known = shadow_pages_.find(page);
  if (known == shadow_pages_.end())
    known = shadow_pages_.emplace(page, predates_wal(page) ? all_ones_page(page.rel.forknum == pg::Fork::kVm) : Bytes())
                .first;
  return known->second;
}

void CopiedMaps::track_record(const pg::DecodedRecord& record, int pg_version, Lsn record_end_lsn,
                              const PredatesWal& predates_wal) {
  if (record.rmgr == static_cast<uint8_t>(pg::Rmgr::kDbase)) track_database_record(record, pg_version);
  if (record.rmgr == static_cast<uint8_t>(pg::Rmgr::kSmgr)) track_truncation(record);
  RedoContext context;
  context.record_end_lsn = record_end_lsn;
  context.pg_version = pg_version;
  // Apply the record to the shadow pages (see copied_maps.h). Redo errors are ignored, because a rejected record leaves
  // the page unchanged.
  for (const pg::BlockRef& ref : record.blocks) {
    if (ref.rel.dbnode < pg::kFirstNormalObjectId) continue;
    const MapPage page{ref.rel, ref.blkno};
    if (ref.image && ref.image->apply) {
      track_image(page, *ref.image);
    } else if (ref.rel.forknum == pg::Fork::kVm || is_brin_revmap_block(record, ref)) {
      context.rel = ref.rel;
      context.blkno = ref.blkno;
      if (Bytes& shadow = find_or_add(page, predates_wal); !shadow.empty())
        (void)redo_block(record, ref, context, shadow);
    }
  }
  for_each_vm_effect(record, pg_version, [&](const VmPage& vm) {
    if (vm.rel.dbnode < pg::kFirstNormalObjectId) return;
    context.rel = vm.rel;
    context.blkno = vm.blkno;
    if (Bytes& shadow = find_or_add({vm.rel, vm.blkno}, predates_wal); !shadow.empty())
      (void)redo_vm_side_effect(record, context, shadow);
  });
}

void CopiedMaps::track_image(const MapPage& page, const pg::BlockImage& image) {
  if (page.rel.forknum == pg::Fork::kVm) {
    shadow_pages_[page] = lacks_content(image, 0) ? all_ones_page(true) : Bytes();
  } else if (page.rel.forknum == pg::Fork::kMain) {
    if (is_revmap_without_content(image))
      shadow_pages_[page] = all_ones_page(false);
    else if (const auto known = shadow_pages_.find(page); known != shadow_pages_.end())
      known->second.clear();
  }
}

// Updates the shadow pages (see copied_maps.h) when a database is created or dropped. A database created by file copy
// gets copies of its source's shadow pages, because the bits that cannot be derived from WAL are the same in both
// databases. The shadow pages of a dropped database are removed.
void CopiedMaps::track_database_record(const pg::DecodedRecord& record, int pg_version) {
  const auto dbase = parse_dbase(record, pg_version);
  if (!dbase) return;
  if (dbase->op == DbaseOp::kDrop) {
    std::erase_if(shadow_pages_, [&](const auto& entry) {
      const pg::RelTag& rel = entry.first.rel;
      return rel.dbnode == dbase->dbnode &&
             std::ranges::find(dbase->drop_spcnodes, rel.spcnode) != dbase->drop_spcnodes.end();
    });
  } else if (dbase->op == DbaseOp::kCreateFileCopy) {
    std::map<MapPage, Bytes> copies;
    for (const auto& [page, shadow] : shadow_pages_) {
      if (page.rel.dbnode != dbase->src_dbnode || page.rel.spcnode != dbase->src_spcnode) continue;
      MapPage copy = page;
      copy.rel.dbnode = dbase->dbnode;
      copy.rel.spcnode = dbase->spcnode;
      copies[copy] = shadow;
    }
    for (auto& [page, shadow] : copies) shadow_pages_[page] = std::move(shadow);
  }
}

// Clears the shadow pages of truncated visibility map pages. Those pages are empty when they are created again, so
// their whole content can be derived from WAL.
void CopiedMaps::track_truncation(const pg::DecodedRecord& record) {
  const auto truncate = parse_smgr_truncate(record);
  if (!truncate || !truncate->vm) return;
  pg::RelTag map = truncate->rel;
  map.forknum = pg::Fork::kVm;
  const MapPage first_truncated{map, vm_truncation(truncate->nblocks).nblocks};
  for (auto at = shadow_pages_.lower_bound(first_truncated); at != shadow_pages_.end() && at->first.rel == map; ++at)
    at->second.clear();
}

void CopiedMaps::copy_unknown_bits(const MapPage& page, ByteView redo_page, MutableByteView postgres_page) const {
  const auto known = shadow_pages_.find(page);
  if (known == shadow_pages_.end() || known->second.empty()) return;
  const Bytes& shadow = known->second;
  for (size_t at = pg::kPageHeaderSize; at < shadow.size(); ++at) {
    const std::byte unknown = redo_page[at] ^ shadow[at];
    postgres_page[at] = (postgres_page[at] & ~unknown) | (redo_page[at] & unknown);
  }
}

}  // namespace helium::redo
