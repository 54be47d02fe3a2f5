#include "compute/agent/pages/page_compare.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/pg/page/page.h"
#include "common/pg/page/sequence_page.h"
#include "common/redo/index/brin_page.h"
#include "common/redo/oracle/mask.h"

namespace helium::agent {
namespace {

// GISTPageOpaqueData: nsn (8 bytes), rightlink, flags, page id. Source: PostgreSQL 15 gist.h.
constexpr size_t kGistOpaqueSize = 16;
constexpr size_t kGistFlagsAt = 12;
constexpr uint16_t kGistFollowRight = 1 << 3;

// SP-GiST's metapage (block 0) caches the numbers of pages with free space, after the magic number. Backends share this
// cache as a hint, and it is not WAL-logged. Source: PostgreSQL 15 spgist_private.h, SpGistMetaPageData.
constexpr size_t kSpgistHintsAt = 28;
constexpr size_t kSpgistHintsSize = 8 * 8;

pg::Rmgr rmgr_of(PageKind kind) {
  switch (kind) {
    case PageKind::kHeap: return pg::Rmgr::kHeap;
    case PageKind::kBtree: return pg::Rmgr::kBtree;
    case PageKind::kHash: return pg::Rmgr::kHash;
    case PageKind::kGin: return pg::Rmgr::kGin;
    case PageKind::kGist: return pg::Rmgr::kGist;
    case PageKind::kSpgist: return pg::Rmgr::kSpgist;
    case PageKind::kBrin: return pg::Rmgr::kBrin;
    case PageKind::kSequence: return pg::Rmgr::kSeq;
    case PageKind::kOther: return pg::Rmgr::kGeneric;
  }
  return pg::Rmgr::kGeneric;
}

// Hides the one expected difference between two copies of a sequence page, and returns any other difference in
// last_value or log_cnt. nextval() writes a future last_value to WAL with log_cnt 0, and then counts log_cnt down on
// the local page until it reaches that value. In that case, this function copies the local values into `stored_copy`.
// Any other difference means that the next compute would hand out a value again, or that a WAL record is missing.
std::optional<PageDifference> mask_values_logged_ahead(ByteView local_copy, MutableByteView stored_copy,
                                                       Direction direction) {
  const std::optional<pg::SequenceTuple> local = pg::find_sequence_tuple(local_copy);
  const std::optional<pg::SequenceTuple> stored = pg::find_sequence_tuple(stored_copy);
  if (!local || !stored) return {};
  if (local->last_value == stored->last_value && local->log_count == stored->log_count) return {};
  const bool is_ahead = (stored->last_value > local->last_value && direction != Direction::kDescending) ||
                        (stored->last_value < local->last_value && direction != Direction::kAscending);
  if (!is_ahead || local->log_count == 0 || stored->log_count != 0)
    return PageDifference{"sequence", local->last_value_offset};
  store(stored_copy.data() + stored->last_value_offset, local->last_value);
  store(stored_copy.data() + stored->log_count_offset, local->log_count);
  return {};
}

bool is_new_or_invalid(ByteView page) { return pg::page_is_new(page) || !pg::page_header_valid(page); }

std::optional<PageDifference> compare_gist_nsn(ByteView local, ByteView remote) {
  const uint16_t special = pg::page_special(local);
  if (special != pg::page_special(remote) || special + kGistOpaqueSize > pg::kBlockSize) return {};
  const uint64_t local_nsn = load<uint64_t>(local.data() + special);
  const uint64_t remote_nsn = load<uint64_t>(remote.data() + special);
  if (local_nsn != remote_nsn) return PageDifference{"nsn", special};
  const auto flags = [&](ByteView page) {
    return load<uint16_t>(page.data() + special + kGistFlagsAt) & kGistFollowRight;
  };
  if (flags(local) != flags(remote)) return PageDifference{"nsn", static_cast<uint32_t>(special + kGistFlagsAt)};
  return {};
}

}  // namespace

PageKind page_kind(char relkind, const std::string& access_method) {
  if (relkind == 'S') return PageKind::kSequence;
  if (access_method == "heap" || access_method.empty()) return PageKind::kHeap;
  if (access_method == "btree") return PageKind::kBtree;
  if (access_method == "hash") return PageKind::kHash;
  if (access_method == "gin") return PageKind::kGin;
  if (access_method == "gist") return PageKind::kGist;
  if (access_method == "spgist") return PageKind::kSpgist;
  if (access_method == "brin") return PageKind::kBrin;
  return PageKind::kOther;
}

bool is_unlogged_empty_page(ByteView page) {
  if (pg::page_is_new(page)) return pg::page_all_zero(page);
  return pg::page_header_valid(page) && !pg::page_lsn(page).is_valid() && pg::page_lower(page) == pg::kPageHeaderSize;
}

std::optional<PageDifference> compare_relation_pages(const pg::RelTag& rel, uint32_t blkno, PageKind kind,
                                                     ByteView local, ByteView remote, Direction direction) {
  if (const auto offset = redo::compare_pages(local, remote); !offset) return {};
  if (pg::page_all_zero(remote) && is_unlogged_empty_page(local)) return {};

  const bool comparable = !is_new_or_invalid(local) && !is_new_or_invalid(remote);
  if (comparable && rel.forknum == pg::Fork::kMain) {
    if (kind == PageKind::kHeap &&
        (pg::page_flags(local) & pg::kPdAllVisible) != (pg::page_flags(remote) & pg::kPdAllVisible)) {
      return PageDifference{"all_visible", static_cast<uint32_t>(pg::kPdFlagsAt)};
    }
    // GIN stores a deleted page's delete xid in pd_prune_xid. Source: PostgreSQL 15 ginblock.h, GinPageSetDeleteXid.
    if (kind == PageKind::kGin && pg::page_prune_xid(local) != pg::page_prune_xid(remote)) {
      return PageDifference{"delete_xid", static_cast<uint32_t>(pg::kPdPruneXidAt)};
    }
    if (kind == PageKind::kGist) {
      if (auto difference = compare_gist_nsn(local, remote)) return difference;
    }
  }
  Bytes local_copy(local.begin(), local.end());
  Bytes stored_copy(remote.begin(), remote.end());
  if (comparable) {
    const uint8_t rmgr = static_cast<uint8_t>(rmgr_of(kind));
    const Status local_masked = redo::mask_page(rmgr, 0, rel, blkno, local_copy);
    const Status stored_masked = redo::mask_page(rmgr, 0, rel, blkno, stored_copy);
    if (!local_masked || !stored_masked) {
      local_copy.assign(local.begin(), local.end());
      stored_copy.assign(remote.begin(), remote.end());
    }
    if (kind == PageKind::kSpgist && blkno == 0) {
      for (Bytes* page : {&local_copy, &stored_copy})
        std::fill_n(page->begin() + kSpgistHintsAt, kSpgistHintsSize, std::byte{0});
    }
  }
  if (comparable && kind == PageKind::kSequence) {
    if (auto difference = mask_values_logged_ahead(local_copy, stored_copy, direction)) return difference;
  }
  const std::optional<uint32_t> offset = redo::compare_pages(local_copy, stored_copy);
  if (!offset) return {};
  return PageDifference{"page", *offset};
}

// A relation that CREATE DATABASE copied from the template is recognized by a relfilenode below its database's oid.
// Both numbers come from the same counter, so relations created in the database later have higher ones.
bool is_map_of_copied_table(const pg::RelTag& rel, PageKind kind, ByteView local, ByteView remote) {
  if (rel.dbnode < pg::kFirstNormalObjectId || rel.relnode >= rel.dbnode) return false;
  if (rel.forknum == pg::Fork::kVm) {
    for (size_t at = pg::kPageHeaderSize; at < pg::kBlockSize; ++at)
      if ((remote[at] & ~local[at]) != std::byte{0}) return false;
    return true;
  }
  if (kind != PageKind::kBrin || !redo::is_brin_revmap_page(local) || !redo::is_brin_revmap_page(remote)) return false;
  constexpr size_t kEntrySize = 6;  // The size of a TID.
  for (size_t at = pg::kPageHeaderSize; at + kEntrySize <= pg::kBlockSize - redo::kBrinSpecialSize; at += kEntrySize) {
    const ByteView stored_copy = remote.subspan(at, kEntrySize);
    const bool is_empty = std::ranges::all_of(stored_copy, [](std::byte byte) { return byte == std::byte{0}; });
    if (!is_empty && !std::ranges::equal(stored_copy, local.subspan(at, kEntrySize))) return false;
  }
  return true;
}

std::optional<PageDifference> compare_slru_pages(ByteView local, ByteView remote) {
  const std::optional<uint32_t> offset = redo::compare_pages(local, remote);
  if (!offset) return {};
  return PageDifference{"slru", *offset};
}

std::optional<std::string> compare_evicted_page(const vfs::BlockFile& file, uint32_t blkno, ByteView local,
                                                ByteView stored) {
  if (!redo::compare_pages(local, stored)) return "";
  // Visibility map, free space map and SLRU pages cannot be compared, because they can change in storage without a new
  // LSN. They are evicted only if they were not modified locally.
  const auto* rel = std::get_if<pg::RelTag>(&file);
  if (rel == nullptr || rel->forknum == pg::Fork::kVm || rel->forknum == pg::Fork::kFsm) return {};
  const bool became_visible = pg::page_flags(stored) & ~pg::page_flags(local) & pg::kPdAllVisible;
  if (became_visible || pg::page_lsn(stored) > pg::page_lsn(local)) return {};
  const auto difference = compare_relation_pages(*rel, blkno, pg::page_kind(local, blkno), local, stored);
  if (!difference) return "";
  return fmt::format("{}: byte {} is {:02x} at LSN {} in the cache, but {:02x} at LSN {} in storage", difference->kind,
                     difference->offset, static_cast<unsigned>(local[difference->offset]),
                     to_string(pg::page_lsn(local)), static_cast<unsigned>(stored[difference->offset]),
                     to_string(pg::page_lsn(stored)));
}

}  // namespace helium::agent
