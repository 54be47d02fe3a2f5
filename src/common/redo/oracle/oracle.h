// The oracle is a test tool. It replays the WAL of a stock cluster with Helium's redo, and compares each page with its
// check image, which is the copy of the page that wal_consistency_checking adds to a record.
//
// The WAL must have been written with wal_consistency_checking = 'all', so that each record carries an image of the
// page after the change. Redo runs on the oracle's own copy of the page and the image is used only for comparison, so
// errors accumulate and become visible. A comparison is counted only if redo actually ran. That excludes blocks that
// are restored from a full-page image, and custom resource managers, whose pages are taken from the check image.
//
// Pages that the WAL did not create are read from an earlier copy of the data directory (`base`). Without `base`, the
// oracle takes a page's first check image as the page. That is counted as "adopted" and not as a comparison.
// The oracle keeps each page that the WAL touches in memory (8 kB) until its relation is dropped. Not thread safe.

#pragma once

#include <array>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "common/pg/wal/wal_stream.h"
#include "common/redo/copied_maps.h"
#include "common/redo/redo.h"

namespace helium::redo {

using PageBytes = std::array<std::byte, 8192>;

// Reads pages from the files of a data directory.
class DataDirectory {
 public:
  explicit DataDirectory(std::filesystem::path path) : path_(std::move(path)) {}
  // Returns nullopt if the file does not exist or ends before the page.
  std::optional<PageBytes> read_block(const pg::RelTag& rel, uint32_t blkno) const;
  std::optional<PageBytes> read_slru_page(const pg::SlruSegment& segment, uint32_t page_in_segment) const;
  bool has_relation(const pg::RelTag& rel) const;
  // Returns the path of one segment file of the fork.
  std::filesystem::path relation_path(const pg::RelTag& rel, uint32_t segno) const;

 private:
  std::filesystem::path path_;
};

struct OracleCounts {
  uint64_t compared = 0;  // Blocks for which redo ran and the result was compared with PostgreSQL's image of the page.
  uint64_t differences = 0;
  uint64_t refused = 0;  // Blocks for which redo_block() failed.
  uint64_t applied = 0;  // Blocks for which redo ran, but the record has no image to compare the result with.
  uint64_t images = 0;   // Blocks that were restored from a full-page image.
  // Blocks whose previous content was unknown, so that PostgreSQL's image was taken as the page without running redo.
  uint64_t adopted = 0;
  std::string first_problem;
};

struct OracleOptions {
  int pg_version = 15;
  bool data_checksums_or_wal_log_hints = false;
  bool track_commit_timestamp = false;
  std::optional<std::filesystem::path> base;
  std::set<pg::Rmgr> ignored_rmgrs;  // Their records are not replayed, so their pages are missing or outdated.
  // Called before each redo_block() on a known page, with the block reference and the page before redo. Used to collect
  // fuzzing seeds and benchmark samples.
  std::function<void(const std::string& type, const pg::BlockRef& block, const PageBytes& page, ByteView record)>
      on_redo;
  // Called for each record that has no block references.
  std::function<void(const std::string& type, ByteView record)> on_record_without_block;
};

class Oracle {
 public:
  explicit Oracle(OracleOptions options);

  // Replays one record. Returns kCorrupt if it cannot be decoded. Redo errors are counted instead of returned.
  Status replay(const pg::WalRecordView& record);

  // Returns the counts by record type. Blocks other than 0 are counted separately, as in "BTREE/SPLIT_L blk 1".
  const std::map<std::string, OracleCounts>& counts() const { return counts_; }
  OracleCounts total() const;

  // Compares the oracle's pages with the files of the cluster after a clean shutdown, and returns counts by kind of
  // page. This is stricter than the check images. It compares visibility maps and SLRU pages byte by byte, and includes
  // PD_ALL_VISIBLE and GiST's NSN and follow-right flag. It also checks that no visibility map bit is set for a heap
  // page without PD_ALL_VISIBLE.
  std::map<std::string, OracleCounts> compare_with(const std::filesystem::path& data_directory) const;

 private:
  struct BlockKey {
    pg::RelTag rel;
    uint32_t blkno = 0;
    friend auto operator<=>(const BlockKey&, const BlockKey&) = default;
  };
  using SlruKey = std::pair<pg::SlruSegment, uint32_t>;

  OracleCounts check_map_bits() const;
  PageBytes* find_page(const BlockKey& key);
  void replay_block(const pg::WalRecordView& view, const pg::DecodedRecord& record, const pg::BlockRef& ref);
  void compare(const pg::DecodedRecord& record, const pg::BlockRef& ref, PageBytes& page, OracleCounts& counts,
               const std::string& where);
  void replay_side_effects(const pg::DecodedRecord& record, Lsn end);
  void replay_slru(const pg::DecodedRecord& record, Lsn end);
  void drop_pages(const pg::RelTag& main, uint32_t from_block, bool all_forks);
  void copy_database(uint32_t src_spc, uint32_t src_db, uint32_t dst_spc, uint32_t dst_db);
  RedoContext context(const pg::RelTag& rel, uint32_t blkno, Lsn end) const;

  OracleOptions options_;
  std::optional<DataDirectory> base_;
  std::map<BlockKey, std::unique_ptr<PageBytes>> pages_;
  std::map<SlruKey, PageBytes> slru_pages_;
  // The relations that the replayed WAL created. Their pages are all zeros until a record changes them.
  std::set<pg::RelTag> created_;
  // For each fork, the first block that must not be read from the base directory, because the WAL has created,
  // truncated or dropped the fork since.
  std::map<pg::RelTag, uint32_t> base_limit_;
  // Maps the (tablespace, database) of each copied database to that of its source.
  std::map<std::pair<uint32_t, uint32_t>, std::pair<uint32_t, uint32_t>> copied_from_;
  CopiedMaps copied_maps_;
  std::map<std::string, OracleCounts> counts_;
};

// The LSN range and number of records that a replay covered.
struct OracleRun {
  Lsn start;
  Lsn end;
  uint64_t records = 0;
};
// Both functions replay WAL segments in order through the oracle, up to the end of valid WAL. replay_wal() takes whole
// segments in memory, of which the last may be truncated. replay_wal_directory() reads segment files. Replay begins at
// `start` (a record boundary) if given, and otherwise at the first record that begins in the first segment.
Result<OracleRun> replay_wal(Oracle& oracle, ByteView segments);
Result<OracleRun> replay_wal_directory(Oracle& oracle, const std::filesystem::path& directory,
                                       std::optional<Lsn> start);

// Formats the counts as a table with one line per record type and a final line of totals.
std::string format_counts(const std::map<std::string, OracleCounts>& counts);

}  // namespace helium::redo
