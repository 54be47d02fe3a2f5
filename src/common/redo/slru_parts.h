// Divides a commit, abort or multixact record into one small record for each SLRU page that it changes. If each page
// had the whole record, storage and redo would cost the record's size times its number of pages.
//
// The class is pure, and keeps no view of the record. Source: PostgreSQL 15 xact.h and multixact.h; 19 multixact.h.

#pragma once

#include <optional>
#include <vector>

#include "common/redo/redo.h"
#include "common/redo/side_effects.h"

namespace helium::redo {

class SlruParts {
 public:
  // Accepts a record of any type. Returns kRedo if it is malformed.
  static Result<SlruParts> of(const pg::DecodedRecord& record, int pg_version);

  // Returns an encoded WAL record with which redo_slru_page() gives the same page as with the whole record. `page` must
  // come from for_each_slru_effect(). Returns nothing if the page needs the whole record, which at most two pages do.
  std::optional<Bytes> part_for(const SlruEffect& page) const;

 private:
  Bytes transactions_on(uint64_t page_number, uint32_t xids_per_page) const;
  Bytes members_on(uint64_t page_number) const;

  std::vector<uint32_t> xids_;  // The transactions that end, sorted and without duplicates.
  bool is_commit_ = false;
  int64_t commit_time_ = 0;
  uint16_t origin_id_ = 0;
  MultixactCreate multixact_;
};

}  // namespace helium::redo
