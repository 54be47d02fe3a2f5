// Oracle checks Helium's redo against PostgreSQL. With wal_consistency_checking, PostgreSQL adds to each record an
// image of the page after the change. The oracle compares every such image with the page that Helium's redo produces.
// It runs during ingest (--check-redo) and over stored WAL (verification.h).
//
// A comparison counts only if redo really ran. Helium must implement the resource manager, and the image must be for
// checking only, because an image that is applied or replaces redo would be compared with itself.
//
// Pages are masked as in common/redo/oracle/mask.h. On a visibility map page, Helium's bits must be a superset of the
// image's, because up to PostgreSQL 15.18 a bit may be cleared in memory before its record is written. Bits that CREATE
// DATABASE copied outside of WAL are ignored (common/redo/copied_maps.h).
//
// A shard checks and counts only its own blocks.
//
// Thread safe, but records must be checked one at a time.

#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/threads/mutex.h"
#include "pageserver/read/page_reader.h"
#include "common/pg/wal/wal_record.h"
#include "common/redo/copied_maps.h"

namespace helium::pageserver {

class Metrics;

class Oracle {
 public:
  static constexpr size_t kMaxReportedDifferences = 50;

  struct Count {
    uint64_t compared = 0;     // The number of pages compared.
    uint64_t differences = 0;  // Compared pages that differ, including those counted in `failed`.
    uint64_t failed = 0;       // Differences where redo or storage returned an error instead of a page.
    uint64_t unchecked = 0;    // Pages that had no image, or only an image that redo applies.
    std::string first_difference;
  };
  struct Difference {
    std::string type;      // For example "HEAP/INSERT".
    std::string location;  // For example "1663/5/16384 blk 7".
    Lsn record_end_lsn;
    std::string detail;  // For example "byte 8184: image 01, redo 00", or the error message.
  };

  // Comparisons are also counted in `metrics`, which may be null.
  explicit Oracle(std::shared_ptr<Metrics> metrics = nullptr) : metrics_(std::move(metrics)) {}

  // Compares each wal_consistency_checking image of an ingested record with Helium's page. Call it for every record, in
  // WAL order. Differences are counted and logged, not returned.
  void check(const PageReader& reader, const pg::DecodedRecord& record, Lsn record_end_lsn);

  // Returns the counts by record type, such as "HEAP/INSERT".
  std::map<std::string, Count> counts() const;
  // Returns the first kMaxReportedDifferences differences.
  std::vector<Difference> differences() const;

 private:
  // Returns a description of the difference, or an empty string. Returns an error if the page cannot be built.
  Result<std::string> compare(const PageReader& reader, const pg::DecodedRecord& record, const pg::BlockRef& ref,
                              Lsn record_end_lsn) const;

  const std::shared_ptr<Metrics> metrics_;
  mutable Mutex mutex_;
  std::optional<Lsn> first_lsn_ GUARDED_BY(mutex_);  // An LSN just before the end of the first checked record.
  redo::CopiedMaps copied_maps_ GUARDED_BY(mutex_);
  std::map<std::string, Count> counts_ GUARDED_BY(mutex_);
  std::vector<Difference> differences_ GUARDED_BY(mutex_);
};

}  // namespace helium::pageserver
