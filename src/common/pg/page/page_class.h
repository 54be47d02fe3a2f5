// Determines, from a page's content alone, which kind of relation it belongs to and whether the WAL fully describes it.
// The code that intercepts PostgreSQL's file I/O needs this because it cannot consult the catalog.
//
// Pages have 8192 bytes, and `blkno` is the block number within the fork. The functions are pure, inline and do not
// allocate, because they run inside PostgreSQL.
// Source: PostgreSQL 14 to 18 nbtree.h, hash.h, gist.h, ginblock.h, spgist_private.h, brin_page.h, sequence.c.

#pragma once

#include <cstring>

#include "common/pg/page/page.h"

namespace helium::pg {

enum class PageKind : uint8_t { kHeap, kBtree, kHash, kGin, kGist, kSpgist, kBrin, kSequence, kOther };

inline constexpr uint16_t kBrinRevmapPageId = 0xF092;

// Returns the last two bytes of the page, which identify the index type.
inline uint16_t page_id(ByteView page) { return load<uint16_t>(page.data() + kBlockSize - 2); }

// Classifies a page of a main fork. An extension's page may be mistaken for a built-in kind.
inline PageKind page_kind(ByteView page, uint32_t blkno) {
  constexpr uint64_t kSequenceMagic = 0x1717;
  constexpr uint16_t kHashId = 0xFF80, kGistId = 0xFF81, kSpgistId = 0xFF82, kGinFlagsMax = 0xFF;
  const uint32_t special = kBlockSize - page_special(page);
  if (special == 0) return PageKind::kHeap;
  if (special != 8 && special != 16) return PageKind::kOther;
  const uint16_t id = page_id(page);
  if (special == 16) {
    if (id < kHashId) return PageKind::kBtree;
    return id == kHashId ? PageKind::kHash : id == kGistId ? PageKind::kGist : PageKind::kOther;
  }
  if (blkno == 0 && load<uint64_t>(page.data() + page_special(page)) == kSequenceMagic) return PageKind::kSequence;
  if (id >= kBrinRevmapPageId - 1 && id <= kBrinRevmapPageId + 1) return PageKind::kBrin;
  return id == kSpgistId ? PageKind::kSpgist : id <= kGinFlagsMax ? PageKind::kGin : PageKind::kOther;
}

// Returns true if no WAL record has changed the page. Index builds log their pages only at the end, and GiST pages have
// LSN 1 until then.
inline bool page_was_never_logged(ByteView page) { return page_lsn(page).bytes() <= 1; }

// Classifies a page by whether the pageserver can rebuild it by replaying the WAL. Only kLogged pages are certain to be
// rebuilt correctly.
enum class PageClass : uint8_t {
  kLogged,
  kZeros,
  kNeverLogged,
  // The page can differ from what the WAL describes. A sequence logs values in advance, and CREATE DATABASE logs a BRIN
  // revmap page without its content.
  kMayDifferFromWal,
};
inline PageClass page_class(ByteView page, uint32_t blkno) {
  if (load<uint64_t>(page.data()) == 0 && std::memcmp(page.data(), page.data() + 8, kBlockSize - 8) == 0)
    return PageClass::kZeros;
  const PageKind kind = page_kind(page, blkno);
  if (kind == PageKind::kSequence || (kind == PageKind::kBrin && page_id(page) == kBrinRevmapPageId))
    return PageClass::kMayDifferFromWal;
  return page_was_never_logged(page) ? PageClass::kNeverLogged : PageClass::kLogged;
}

}  // namespace helium::pg
