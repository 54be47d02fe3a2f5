// Reads from two states the rows of one table that may differ, and passes them to a RowPairing.
//
// Errors: those of the sessions and of RowPairing. It is not thread safe.

#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "diff/base/session.h"
#include "diff/rows/plan.h"
#include "diff/rows/row_pairing.h"

namespace helium::diff::rows {

// The text of a longer row is not stored, so that the programs that read a diff need bounded memory.
inline constexpr size_t kMaxRowBytes = 64 << 20;

class TableReader {
 public:
  struct Context {
    Session& a;
    Session& b;
    DiffStatistics& statistics;
    uint32_t fork_next_xid = 0;  // Its low 32 bits. Only read_changed_blocks() needs it.
    bool reads_addresses = false;
    RowsBug planted_bug = RowsBug::kNone;
    std::function<void(uint64_t rows_read)> on_progress;
  };

  // The arguments must outlive this object.
  TableReader(const Context& context, const TablePlan& plan, RowPairing& pairing)
      : context_(context), plan_(plan), pairing_(pairing) {}

  // The full comparison. It reads every row, and uses nothing that the pageserver reported.
  Status read_all_rows();
  // Reads the whole leaves of the plan, and those tuples of the changed blocks that the states do not share.
  Status read_changed_blocks();

  // Returns whether a row was left out because it is longer than kMaxRowBytes.
  bool has_skipped_row() const { return has_skipped_row_; }

 private:
  struct TupleVersion {
    uint32_t block = 0;
    uint32_t offset = 0;
    uint32_t xmin = 0;

    auto operator<=>(const TupleVersion&) const = default;
  };

  Session& session(Side side) const { return side == Side::kA ? context_.a : context_.b; }
  std::string select_list(Side side) const;
  Status read_rows(Side side, const std::string& from_and_where);
  Status copy_rows(Side side, const std::string& query);
  Status compare_blocks(const LeafBlocks& leaf, const std::vector<BlockRange>& blocks);
  Result<std::vector<TupleVersion>> read_versions(Side side, const std::string& from,
                                                  const std::vector<BlockRange>& blocks);
  Status read_unshared(Side side, const std::string& from, const std::vector<TupleVersion>& own,
                       const std::vector<TupleVersion>& other);
  bool precedes_fork(const TupleVersion& version) const;

  const Context& context_;
  const TablePlan& plan_;
  RowPairing& pairing_;
  uint64_t rows_read_ = 0;
  bool has_skipped_row_ = false;
};

}  // namespace helium::diff::rows
