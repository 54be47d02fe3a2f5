// RelSizes and SlruSizes track the size of each relation fork and SLRU segment at the current ingest position.
//
// They are caches over the layer store. RelSizes::flush() writes each changed fork once per record, however often it
// changed. Before each record, the least recently used entries beyond kMaxEntries are evicted. Not thread safe. Only
// ingest uses them.

#pragma once

#include <optional>
#include <vector>

#include "pageserver/read/lru_map.h"
#include "pageserver/read/page_reader.h"
#include "pageserver/ingest/record_writer.h"
#include "pageserver/read/values.h"
#include "common/pg/rel.h"

namespace helium::pageserver {

inline pg::RelTag with_fork(const pg::RelTag& rel, pg::Fork fork) {
  return {rel.spcnode, rel.dbnode, rel.relnode, fork};
}

class RelSizes {
 public:
  static constexpr size_t kMaxEntries = 64 * 1024;
  // When a fork is extended, up to this many skipped blocks are stored as individual zero pages. A longer gap is stored
  // as one ZeroRangeValue (rule 17 in docs/internals/invariants.md), so that a bad block number cannot write four
  // billion zero pages.
  static constexpr uint32_t kMaxExplicitZeros = 1024;

  explicit RelSizes(const PageReader& reader) : reader_(reader) {}

  // Starts a record whose end LSN is `at`.
  void start_record(Lsn at);
  // Clears the cache, including changes that were not written to the store.
  void reset();

  // Returns the fork's size, or nothing if the fork does not exist.
  Result<std::optional<RelSizeValue>> get(const pg::RelTag& rel);
  void set(const pg::RelTag& rel, const RelSizeValue& value) { update(rel, value); }
  // Like set(), for a record that creates or truncates the fork. It also stores the record's LSN with the size. Ingest
  // uses that LSN to ignore stale pages that the compute read from its files before this record but sends after it
  // (ingest_pages.cc).
  void set_created_or_truncated(const pg::RelTag& rel, RelSizeValue value) {
    value.created_or_truncated_lsn = record_end_lsn_;
    set(rel, value);
  }
  void drop(const pg::RelTag& rel) { update(rel, std::nullopt); }  // Marks the fork as deleted.
  // Unlike get(), this does not cache that a fork is missing, because a forged record can name millions of forks.
  Status drop_if_exists(const pg::RelTag& rel);

  // Extends the fork to include `blkno`, and fills any gap before the block with zeros. Returns true if the block was
  // beyond the end. Returns kCorrupt for an impossible block number.
  Result<bool> extend_to_include(const pg::RelTag& rel, uint32_t blkno, RecordWriter& writer);
  // Truncates the fork. Does nothing if the fork is already shorter or does not exist.
  Status truncate(const pg::RelTag& rel, uint32_t nblocks);

  // Adds to `writer` the new size of each fork that the current record changed.
  void flush(RecordWriter& writer);
  size_t changed_count() const { return changed_.size(); }  // The number of forks that flush() would add.

 private:
  struct Hash {
    size_t operator()(const pg::RelTag& rel) const noexcept {
      return (uint64_t{rel.relnode} << 2 | static_cast<uint64_t>(rel.forknum)) * 0x9E3779B97F4A7C15u ^
             (uint64_t{rel.dbnode} << 32 | rel.spcnode);
    }
  };
  const PageReader& reader_;
  Lsn record_end_lsn_;
  struct Fork {
    std::optional<RelSizeValue> size;
    bool changed = false;  // True if the current record changed the fork, which is then listed in changed_.
  };
  void update(const pg::RelTag& rel, std::optional<RelSizeValue> size);

  LruMap<pg::RelTag, Fork, Hash> forks_;
  std::vector<pg::RelTag> changed_;
};

class SlruSizes {
 public:
  static constexpr size_t kMaxEntries = 4096;

  explicit SlruSizes(const PageReader& reader) : reader_(reader) {}

  void start_record(Lsn at);
  void reset() { npages_.clear(); }
  // Extends the segment to include `page`, and fills any gap with zero pages. Returns true if the page was beyond the
  // end.
  Result<bool> extend_to_include(const pg::SlruSegment& segment, uint32_t page, RecordWriter& writer);
  void drop(const pg::SlruSegment& segment, RecordWriter& writer);

 private:
  const PageReader& reader_;
  Lsn record_end_lsn_;
  // The number of pages in each SLRU segment. 0 means that the segment does not exist.
  LruMap<uint64_t, uint32_t> npages_;
};

}  // namespace helium::pageserver
