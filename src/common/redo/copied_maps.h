// CopiedMaps tracks which parts of visibility maps and BRIN revmaps cannot be derived from WAL, so that page
// comparisons can ignore them.
//
// CREATE DATABASE … STRATEGY wal_log logs each page of the new database as a standard page. The entire content of a map
// page lies in the hole of a standard page, which is not logged. Replay therefore produces zeros, while PostgreSQL has
// the content of the source database. A bit or entry becomes known again when a later record changes it, and a
// full-page image makes the whole page known.
//
// To track this, the class keeps a shadow page for each such map page. The shadow page starts as all ones instead of
// zeros and receives the same redo. A bit is known if it is equal in the shadow page and in the normally replayed page.
//
// Memory use is 8 kB for each such page, and a few bytes for each other map page of a user-created database. Not thread
// safe.
// Source: PostgreSQL 15 bufmgr.c RelationCopyStorageUsingBuffer (the same in 18), visibilitymap.c, brin_revmap.c.

#pragma once

#include <functional>
#include <map>

#include "common/base/bytes.h"
#include "common/pg/wal/wal_record.h"
#include "common/redo/redo.h"

namespace helium::redo {

// Identifies a page of a visibility map or of a BRIN revmap.
struct MapPage {
  pg::RelTag rel;  // a visibility map, or the main fork of a BRIN index
  uint32_t blkno = 0;
  friend auto operator<=>(const MapPage&, const MapPage&) = default;
};

class CopiedMaps {
 public:
  // Returns whether the page predates the first record passed to track_record(). Such a page may come from a database
  // copy, so its whole content starts as unknown. Called once per page.
  using PredatesWal = std::function<bool(const MapPage&)>;

  // Must be called for each record, in order, before the record's pages are compared.
  void track_record(const pg::DecodedRecord& record, int pg_version, Lsn record_end_lsn,
                    const PredatesWal& predates_wal);

  // Makes a comparison ignore the bits that cannot be derived from WAL, by copying them from `redo_page` (the result of
  // redo) to `postgres_page` (PostgreSQL's page). Both pages must be as of the last record passed to track_record().
  void copy_unknown_bits(const MapPage& page, ByteView redo_page, MutableByteView postgres_page) const;

 private:
  Bytes& find_or_add(const MapPage& page, const PredatesWal& predates_wal);
  void track_database_record(const pg::DecodedRecord& record, int pg_version);
  void track_truncation(const pg::DecodedRecord& record);
  void track_image(const MapPage& page, const pg::BlockImage& image);

  std::map<MapPage, Bytes>
      // The shadow page of each visibility map or BRIN revmap page. It starts as all ones and receives the same redo as
      // the real page, so the bits in which the two differ are those that cannot be derived from WAL. An empty value
      // means that the page's whole content can be derived from WAL.
      shadow_pages_;
};

}  // namespace helium::redo
