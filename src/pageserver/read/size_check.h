// Checks that an ingested record left its relation forks and SLRU segments with the correct sizes.
//
// The page images of wal_consistency_checking verify pages but not sizes. If ingest ever started from a size that was
// too small, it shortened the fork or overwrote existing blocks with zeros. The check therefore compares each fork and
// segment that the record touches before and after the record. This finds a branch that ingested WAL while its ancestor
// had not reached the branch point.
//
// The check only reads stored history, and returns the store's errors. Thread safe.

#pragma once

#include <string>
#include <vector>

#include "pageserver/read/page_reader.h"
#include "common/pg/wal/wal_record.h"

namespace helium::pageserver {

struct SizeFinding {
  std::string location;  // For example "1663/5/16384" or "pg_xact/0000".
  std::string detail;    // For example "block 811 existed before the record, and is zeroed after it".
};

// Checks the record that ends at `end`. `before` is the end of the previous record.
Result<std::vector<SizeFinding>> check_sizes(const PageReader& reader, const pg::DecodedRecord& record, Lsn before,
                                             Lsn end);

}  // namespace helium::pageserver
