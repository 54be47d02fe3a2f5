// page_compare: are the compute's copy of a page and storage's copy the same page?
//
// Two right copies may differ in what WAL does not carry: hint bits and whatever PostgreSQL's own consistency check
// masks. Two more have their reasons: a sequence logs 32 values ahead, and CREATE DATABASE logs visibility maps and BRIN's
// revmaps of what it copies without their content (RelationCopyStorageUsingBuffer takes them for standard pages, whose hole
// is left out), so that storage, like a standby of PostgreSQL's own, has less there.
// What PostgreSQL masks but storage must have right is compared in full here: the bytes of visibility-map pages,
// PD_ALL_VISIBLE, GiST's NSN and follow-right flag, and when a GIN page was deleted.
// Units: pages are 8192 bytes. Errors: none; a page that cannot be masked is compared as it is. Pure.

#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "pg/page_class.h"
#include "pg/rel.h"
#include "vfs/page_source.h"

namespace helium::compute {

using pg::PageKind;
// From pg_class.relkind and the name of the built-in access method.
PageKind page_kind(char relkind, const std::string& access_method);

struct PageDifference {
  std::string kind;     // "page", "all_visible", "nsn", "delete_xid", "sequence", "slru"
  uint32_t offset = 0;  // of the first differing byte
};
// The sign of a sequence's increment, which only the catalog has. Storage may be ahead of the compute, never behind.
enum class Direction : uint8_t { kUnknown, kAscending, kDescending };
std::optional<PageDifference> compare_relation_pages(const pg::RelTag& rel, uint32_t blkno, PageKind kind,
                                                     ByteView local, ByteView remote,
                                                     Direction direction = Direction::kUnknown);
// The visibility map or BRIN revmap of a relation that CREATE DATABASE copied, and storage has some of what we have: its
// bits are a subset of ours, its entries are ours or empty.
bool is_map_of_copied_table(const pg::RelTag& rel, PageKind kind, ByteView local, ByteView remote);
std::optional<PageDifference> compare_slru_pages(ByteView local, ByteView remote);

// vfs::ComparePages: while PostgreSQL runs, and without a catalog. Storage's page may have changes that are in buffers only.
std::optional<std::string> compare_leaving_page(const vfs::BlockFile& file, uint32_t blkno, ByteView local, ByteView stored);

// A page that was added to a relation and never written to by WAL: zeros, or an empty page with no LSN. Storage need
// not have it, or has zeros.
bool is_unlogged_empty_page(ByteView page);

}  // namespace helium::compute
