// RecentRecords keeps in memory the WalPosition (the state needed to start at a record's end) of each of a timeline's
// latest records. The layer store has a WalPosition for only some records, so without this a branch could not start at
// an exact LSN that ingest has just passed.
//
// It uses 40 bytes for each of up to kCapacity records. Not thread safe.

#pragma once

#include <optional>
#include <vector>

#include "pageserver/layer/format/count_while.h"
#include "pageserver/read/values.h"

namespace helium::pageserver {

class RecentRecords {
 public:
  static constexpr size_t kCapacity = 16 * 1024;

  // Adds a record. End LSNs must be added in ascending order.
  void add(Lsn end_lsn, const WalPosition& position) {
    if (records_.size() < kCapacity)
      records_.push_back({end_lsn, position});
    else
      records_[oldest_++ % kCapacity] = {end_lsn, position};
  }

  // Returns the WalPosition of the record that ends exactly at `end_lsn`, if it is remembered.
  std::optional<WalPosition> find(Lsn end_lsn) const {
    const auto record = [this](size_t i) -> const Record& { return records_[(oldest_ + i) % kCapacity]; };
    const size_t before = count_while(records_.size(), [&](size_t i) { return record(i).end_lsn < end_lsn; });
    if (before == records_.size() || record(before).end_lsn != end_lsn) return std::nullopt;
    return record(before).position;
  }

 private:
  struct Record {
    Lsn end_lsn;
    WalPosition position;
  };
  std::vector<Record> records_;
  size_t oldest_ = 0;
};

}  // namespace helium::pageserver
