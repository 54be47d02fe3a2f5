// PageCheck verifies that every page of a timeline can be reconstructed at an LSN and is a plausible PostgreSQL page.
//
// It reads every SLRU page, and every block of every fork except free space maps, which are only hints. It checks that:
// - redo produces the page;
// - the page is all zeros or has a valid header;
// - the page's LSN does not exceed the LSN of the read;
// - a heap page that is all-visible in the visibility map has PD_ALL_VISIBLE set.
//
// It does not know the correct content of a page. oracle.h and the agent's comparison with PostgreSQL's files check
// that.
//
// It holds the list of forks, one page and one visibility map page in memory. A bad page is a finding, not an error.
// run() fails if the lists cannot be read, if a read fails with a retryable error, or with kCanceled. One thread uses a
// PageCheck, and other readers of the timeline may run concurrently.

#pragma once

#include <array>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "pageserver/read/page_reader.h"

namespace helium::pageserver {

struct PageFindings {
  static constexpr size_t kMaxReportedDifferences = 50;
  struct Difference {
    std::string location;  // For example "1663/5/16384 blk 7" or "pg_xact/0000 page 3".
    std::string detail;
  };
  uint64_t forks = 0;
  std::array<uint64_t, pg::kForkCount> pages{};  // The number of checked pages by fork.
  uint64_t zero_pages = 0;                       // How many of those pages are all zeros.
  std::map<std::string, uint64_t> slru_pages;    // Page counts by directory, such as "pg_xact".
  uint64_t map_bits = 0;                         // The number of heap pages that the visibility map marks all-visible.
  uint64_t differences = 0;
  std::vector<Difference> first_differences;
};

class PageCheck {
 public:
  // Called periodically with the number of checked pages and the total. Returning false cancels the check.
  using Progress = std::function<bool(uint64_t done, uint64_t all)>;

  // Returns a page of a visibility map at the LSN of the check, or no bytes if the page is damaged.
  using MapSource = std::function<Result<layer::SharedBytes>(const pg::RelTag& map, uint32_t blkno)>;
  static MapSource maps_of(const PageReader& shard_zero, Lsn at);

  // A shard checks only its own pages. Unless it is shard 0, it needs `maps`.
  PageCheck(const PageReader& reader, Lsn at, Progress progress, MapSource maps = {})
      : reader_(reader), at_(at), progress_(std::move(progress)), maps_(maps ? std::move(maps) : maps_of(reader, at)) {}

  Status run(PageFindings& findings);

 private:
  Status check_fork(const PageReader::RelFork& fork);
  Status check_segment(const PageReader::SlruSegmentSize& segment);
  std::string find_page_problem(ByteView page, bool marked);
  Result<bool> is_marked_all_visible(const pg::RelTag& rel, uint32_t blkno);
  Status report_progress();
  void add_difference(std::string location, std::string detail);

  const PageReader& reader_;
  const Lsn at_;
  const Progress progress_;
  const MapSource maps_;
  const pg::BlockOwnership ownership_ = reader_.store().ownership();
  PageFindings* findings_ = nullptr;
  uint64_t done_ = 0;
  uint64_t total_ = 0;
  // The most recently read visibility map page. map_page_ is empty if that page does not exist.
  pg::RelTag map_rel_;
  uint32_t map_blkno_ = 0;
  layer::SharedBytes map_page_;
  bool is_map_cached_ = false;
};

}  // namespace helium::pageserver
