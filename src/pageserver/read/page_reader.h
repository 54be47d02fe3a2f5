// PageReader returns the pages, sizes and relation lists of one timeline at an LSN, reconstructed from the versions in
// its layer store.
//
// Every `at` is inclusive. The caller must wait until ingest has reached it.
//
// A block that is missing inside its fork is an error, never a page of zeros. Zeros come only from explicit zero
// versions and zero ranges. If redo fails on a page, reads of that page return kRedo, naming the record, page and LSN,
// until a later record reinitializes the page. Other pages are unaffected.
//
// kNotFound means that the fork, segment or block does not exist. kCorrupt means a damaged layer, or a history without
// a base version.
//
// A shard refuses the blocks of other shards with kUnavailable, because it has outdated versions of them or none. That
// also holds if it gives a block up during the read. Only shard 0 has SLRU segments and their sizes.
//
// Thread safe. A list with more than StepLimits::files() entries fails with kInvalid. Reconstructed pages go into the
// store's version cache.

#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "common/base/threads/mutex.h"
#include "pageserver/layer/store.h"
#include "pageserver/read/values.h"
#include "common/pg/files/control_file.h"
#include "common/pg/rel.h"
#include "common/pg/wal/wal_record.h"
#include "pageserver/read/step_limits.h"

namespace helium::pageserver {

class Metrics;
using layer::is_retryable;

class PageReader {
 public:
  PageReader(std::shared_ptr<layer::TimelineStore> store, int pg_version, std::shared_ptr<Metrics> metrics = nullptr,
             StepLimits limits = {});

  // Returns the size of the fork, or nothing if the fork does not exist.
  Result<std::optional<RelSizeValue>> rel_size(const pg::RelTag& rel, Lsn at) const;
  // Returns the number of pages in the segment, or nothing if the segment does not exist.
  Result<std::optional<uint32_t>> slru_size(const pg::SlruSegment& segment, Lsn at) const;

  Result<layer::SharedBytes> get_rel_page(const pg::RelTag& rel, uint32_t blkno, Lsn at) const;
  // This overload takes the size that rel_size() returned at this LSN, which saves a lookup for each page of a fork.
  Result<layer::SharedBytes> get_rel_page(const pg::RelTag& rel, const RelSizeValue& size, uint32_t blkno,
                                          Lsn at) const;
  Result<layer::SharedBytes> get_slru_page(const pg::SlruSegment& segment, uint32_t page, Lsn at) const;

  // get_rel_pages() reads several pages with one vectored read. It passes each page to `consume` as soon as it is
  // reconstructed, in the order of `blknos`. A retryable error (is_retryable()), or an error that concerns the whole
  // fork, fails the call. Any other error is passed to `consume` for its page.
  using PageConsumer = std::function<void(uint32_t blkno, Result<layer::SharedBytes> page)>;
  Status get_rel_pages(const pg::RelTag& rel, const RelSizeValue& size, std::span<const uint32_t> blknos, Lsn at,
                       const PageConsumer& consume) const;

  // Returns the page of a rel_block or slru_block key, for creating images. It adds nothing to the version cache.
  Result<Bytes> reconstruct_page(const layer::Key& key, Lsn at) const;
  // Reads a page from the layers and bypasses the version cache. Verification uses it.
  Result<layer::SharedBytes> read_page_uncached(const layer::Key& key, Lsn at) const;

  struct RelFork {
    pg::RelTag rel;
    RelSizeValue size;
  };
  // Lists every fork of every relation of a database, in ascending order.
  Result<std::vector<RelFork>> list_rels(uint32_t spcnode, uint32_t dbnode, Lsn at) const;
  // Lists the forks whose size keys are in the range, which must have no other kind of key.
  Result<std::vector<RelFork>> list_rels(const layer::KeyRange& sizes, Lsn at) const;
  // Lists the forks of all databases and tablespaces.
  Result<std::vector<RelFork>> list_all_rels(Lsn at) const;
  // Visits the forks whose size keys are in `sizes`, without holding them in memory.
  Status for_each_rel(Lsn at, const std::function<void(const RelFork&)>& visit,
                      const layer::KeyRange& sizes = layer::KeyRange::all_of(layer::KeyKind::kRelSize)) const;
  struct SlruSegmentSize {
    pg::SlruSegment segment;
    uint32_t npages = 0;
  };
  Result<std::vector<SlruSegmentSize>> list_slru(Lsn at) const;
  Result<std::vector<SlruSegmentSize>> list_slru(pg::SlruKind kind, Lsn at) const;

  Result<pg::ControlFile> control_file(Lsn at) const;

  const layer::TimelineStore& store() const { return *store_; }
  bool has_slrus() const { return store_->ownership().number == 0; }
  const StepLimits& limits() const { return limits_; }
  int pg_version() const { return pg_version_; }

 private:
  struct ReadOptions {
    Lsn at;
    bool reads_cache = true;
    bool fills_cache = true;
    bool is_scan = false;  // A scan's pages are not cached, because they would evict pages that are read repeatedly.
  };
  // The LSN at which a page's history begins, and the page to which its records are applied if none of them initializes
  // the page. For a fork that was copied from another database, that is the source's page. For a block in a range that
  // was stored as all zeros (ZeroRangeValue), it is a zero page.
  struct HistoryFloor {
    Lsn after_lsn;                                     // Versions up to this LSN are ignored.
    std::function<Result<layer::SharedBytes>()> base;  // Returns the base page. Empty if there is none.
    bool is_copy = false;                              // True if `base` reads the source of a copied fork.
  };

  Status check_owned(const layer::Key& key) const { return layer::check_owned(store_->ownership(), key); }
  Result<layer::SharedBytes> read_page(const layer::Key& key, const ReadOptions& options) const;
  Result<layer::SharedBytes> read_rel_page(const pg::RelTag& rel, uint32_t blkno, const ReadOptions& options) const;
  Result<layer::SharedBytes> read_rel_page(const pg::RelTag& rel, const RelSizeValue& size, uint32_t blkno,
                                           const ReadOptions& options) const;
  Status read_rel_pages(const pg::RelTag& rel, const RelSizeValue& size, std::span<const uint32_t> blknos,
                        const ReadOptions& options, const PageConsumer& consume) const;
  Result<layer::SharedBytes> read_slru_page(const pg::SlruSegment& segment, uint32_t page,
                                            const ReadOptions& options) const;
  HistoryFloor floor_of_copy(const pg::RelTag& rel, const RelSizeValue::CopiedFrom& from, uint32_t blkno,
                             ReadOptions options) const;
  // Reads a block of the fork that `rel` was copied from. If that fork is itself a copy, it continues with its source,
  // and so on, without recursion.
  Result<layer::SharedBytes> read_source_page(const pg::RelTag& rel, RelSizeValue::CopiedFrom from, uint32_t blkno,
                                              ReadOptions options) const;
  Status apply_zero_ranges(const pg::RelTag& rel, std::span<const uint32_t> blknos, Lsn at,
                           std::span<HistoryFloor> floors) const;
  Result<layer::SharedBytes> reconstruct(const layer::BlockHistory& history, const HistoryFloor& floor,
                                         const ReadOptions& options) const;
  Result<layer::SharedBytes> reconstruct_in_pieces(const layer::Key& key, const HistoryFloor& floor, Lsn at) const;
  Status replay(const layer::Key& key, std::span<const layer::Version> records, MutableByteView page) const;
  Status redo_rel(const pg::DecodedRecord& record, Lsn lsn, const pg::RelTag& rel, uint32_t blkno,
                  MutableByteView page) const;
  Status redo_slru(const pg::DecodedRecord& record, Lsn lsn, const pg::SlruSegment& segment, uint32_t page_in_segment,
                   MutableByteView page) const;
  Result<bool> hints_logged_at(Lsn lsn) const;

  const std::shared_ptr<layer::TimelineStore> store_;
  const int pg_version_;
  const std::shared_ptr<Metrics> metrics_;  // May be null.
  const StepLimits limits_;

  mutable Mutex hints_mutex_;
  mutable Lsn hints_version_
      GUARDED_BY(hints_mutex_);  // The LSN of the control file version from which hints_value_ was read.
  mutable bool hints_value_ GUARDED_BY(hints_mutex_) = false;
};

}  // namespace helium::pageserver
