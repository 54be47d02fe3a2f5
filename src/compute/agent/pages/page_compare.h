// Compares the compute's copy of a page with storage's copy.
//
// Two correct copies may differ in data that is not WAL-logged: hint bits, and whatever PostgreSQL's own consistency
// check masks. Two more differences are expected:
// - A sequence logs 32 values ahead.
// - CREATE DATABASE logs the visibility maps and BRIN revmaps that it copies without their content.
//   RelationCopyStorageUsingBuffer treats them as standard pages and omits their "hole". Storage therefore has less in
//   these pages, as a stock standby does.
// Some data that PostgreSQL masks must be correct in storage, and is compared in full: the bytes of visibility map
// pages, PD_ALL_VISIBLE, GiST's NSN and follow-right flag, and the delete xid of a GIN page.
// Pages are 8192 bytes. A page that cannot be masked is compared unmasked. The functions are pure and return no errors.

#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "common/base/bytes.h"
#include "common/pg/page/page_class.h"
#include "common/pg/rel.h"
#include "compute/vfs/page_source.h"

namespace helium::agent {

using pg::PageKind;
// Derives the page kind from pg_class.relkind and the name of the built-in access method.
PageKind page_kind(char relkind, const std::string& access_method);

struct PageDifference {
  // What differs: "page" (ordinary content), "all_visible", "nsn", "delete_xid", "sequence" or "slru".
  std::string kind;
  uint32_t offset = 0;  // Offset of the first differing byte.
};
// The sign of a sequence's increment, which is stored only in the catalog. Storage's value may be ahead of the
// compute's, but must never lag it.
enum class Direction : uint8_t { kUnknown, kAscending, kDescending };
// Returns the first difference between the two copies that is not expected, or nullopt if there is none.
std::optional<PageDifference> compare_relation_pages(const pg::RelTag& rel, uint32_t blkno, PageKind kind,
                                                     ByteView local, ByteView remote,
                                                     Direction direction = Direction::kUnknown);
// Returns true if the page is a visibility map or BRIN revmap page of a relation that CREATE DATABASE copied, and
// storage has a subset of the local content. That means that storage's bits are a subset of the local bits, or that
// each of its entries is empty or equal to the local entry.
bool is_map_of_copied_table(const pg::RelTag& rel, PageKind kind, ByteView local, ByteView remote);
// Compares two SLRU pages byte by byte.
std::optional<PageDifference> compare_slru_pages(ByteView local, ByteView remote);

// Implements vfs::ComparePages for a page that is being evicted, while PostgreSQL runs and without catalog access.
// Storage's page may have changes that exist locally only in shared buffers. Returns "" if the pages match, nullopt if
// they cannot be compared, and otherwise a description of the difference.
std::optional<std::string> compare_evicted_page(const vfs::BlockFile& file, uint32_t blkno, ByteView local,
                                                ByteView stored);

// Returns true for a page that was added to a relation but never WAL-logged. Such a page is all zeros, or is empty and
// has no LSN. Storage may lack it or have zeros for it.
bool is_unlogged_empty_page(ByteView page);

}  // namespace helium::agent
