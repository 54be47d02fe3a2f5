#include "diff/rows/table_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <iterator>
#include <utility>

#include "diff/base/queries.h"
#include "diff/base/row_identity.h"

namespace helium::diff::rows {
namespace {

constexpr uint32_t kBlocksPerQuery = 1024;
constexpr size_t kMaxTuplesPerBlock = 291;  // MaxHeapTuplesPerPage

// Returns a query that makes one TID range scan for each range. OFFSET 0 keeps the planner from turning them into a
// join.
std::string range_query(std::string_view select_list, std::string_view from, const std::vector<BlockRange>& blocks) {
  std::string firsts, ends;
  for (const BlockRange& range : blocks) {
    fmt::format_to(std::back_inserter(firsts), "{}\"({},0)\"", firsts.empty() ? "" : ",", range.first);
    fmt::format_to(std::back_inserter(ends), "{}\"({},0)\"", ends.empty() ? "" : ",", range.end);
  }
  return fmt::format("SELECT x.* FROM unnest('{{{}}}'::tid[], '{{{}}}'::tid[]) r (lo, hi), "
                     "LATERAL (SELECT {} FROM {} t WHERE t.ctid >= r.lo AND t.ctid < r.hi OFFSET 0) x",
                     firsts, ends, select_list, from);
}

// Parses a number that follows `punctuation` other characters, and removes both from `text`.
bool take_number(std::string_view& text, size_t punctuation, uint32_t& number) {
  if (text.size() < punctuation) return false;
  const auto [end, error] = std::from_chars(text.data() + punctuation, text.data() + text.size(), number);
  text.remove_prefix(static_cast<size_t>(end - text.data()));
  return error == std::errc();
}

}  // namespace

Status TableReader::read_all_rows() {
  for (const std::string& from : plan_.a.all_rows) HELIUM_TRY(read_rows(Side::kA, from));
  for (const std::string& from : plan_.b.all_rows) HELIUM_TRY(read_rows(Side::kB, from));
  return {};
}

Status TableReader::read_changed_blocks() {
  for (const std::string& from : plan_.a.whole_leaves) HELIUM_TRY(read_rows(Side::kA, from));
  for (const std::string& from : plan_.b.whole_leaves) HELIUM_TRY(read_rows(Side::kB, from));
  for (const LeafBlocks& leaf : plan_.leaves) {
    std::vector<BlockRange> batch;
    uint32_t batch_blocks = 0;
    for (BlockRange range : leaf.blocks) {
      while (range.first < range.end) {
        const uint32_t count = std::min(range.end - range.first, kBlocksPerQuery - batch_blocks);
        batch.push_back({range.first, range.first + count});
        range.first += count;
        context_.statistics.blocks_read += count;
        batch_blocks = (batch_blocks + count) % kBlocksPerQuery;
        if (batch_blocks == 0) HELIUM_TRY(compare_blocks(leaf, std::exchange(batch, {})));
      }
    }
    if (!batch.empty()) HELIUM_TRY(compare_blocks(leaf, batch));
  }
  return {};
}

std::string TableReader::select_list(Side side) const {
  const std::string& values = (side == Side::kA ? plan_.a : plan_.b).select_list;
  return context_.reads_addresses ? fmt::format("{}, {}", kTupleAddressSql, values) : values;
}

Status TableReader::read_rows(Side side, const std::string& from_and_where) {
  return copy_rows(side, fmt::format("SELECT {} FROM {}", select_list(side), from_and_where));
}

Status TableReader::copy_rows(Side side, const std::string& query) {
  return session(side).copy_out(copy_statement(query), [&](std::string_view line) -> Status {
    ++context_.statistics.rows_read;
    if (++rows_read_ % 4096 == 0) context_.on_progress(rows_read_);
    const std::string_view address = line.substr(0, context_.reads_addresses ? line.find('\t') + 1 : 0);
    line.remove_prefix(address.size());
    has_skipped_row_ = has_skipped_row_ || line.size() > kMaxRowBytes;
    return has_skipped_row_ ? Status() : pairing_.add(side, line, address);
  });
}

// The TIDs and xmins come first, so that the unchanged neighbors of a changed row are not detoasted and sent.
Status TableReader::compare_blocks(const LeafBlocks& leaf, const std::vector<BlockRange>& blocks) {
  context_.on_progress(rows_read_);
  HELIUM_ASSIGN(const std::vector<TupleVersion> in_a, read_versions(Side::kA, leaf.from_a, blocks));
  if (in_a.empty()) return copy_rows(Side::kB, range_query(select_list(Side::kB), leaf.from_b, blocks));
  HELIUM_ASSIGN(const std::vector<TupleVersion> in_b, read_versions(Side::kB, leaf.from_b, blocks));
  HELIUM_TRY(read_unshared(Side::kA, leaf.from_a, in_a, in_b));
  return read_unshared(Side::kB, leaf.from_b, in_b, in_a);
}

Result<std::vector<TableReader::TupleVersion>> TableReader::read_versions(Side side, const std::string& from,
                                                                          const std::vector<BlockRange>& blocks) {
  std::vector<TupleVersion> versions;
  const std::string sql = copy_statement(range_query("t.ctid, t.xmin", from, blocks));
  HELIUM_TRY(session(side).copy_out(sql, [&](std::string_view line) -> Status {
    TupleVersion version;  // The line is "(block,offset)", a tab, and the xmin.
    if (!take_number(line, 1, version.block) || !take_number(line, 1, version.offset) ||
        !take_number(line, 2, version.xmin) || versions.size() >= kBlocksPerQuery * kMaxTuplesPerBlock) {
      return fail(ErrorCode::kInvalid, "the server sent tuples that the blocks cannot have");
    }
    if (context_.planted_bug == RowsBug::kIgnoresXmin) version.xmin = 0;
    versions.push_back(version);
    return {};
  }));
  std::ranges::sort(versions);
  return versions;
}

// After the fork, both states hand out the same xids, so they can write different rows with the same TID and xmin.
bool TableReader::precedes_fork(const TupleVersion& version) const {
  constexpr uint32_t kFirstNormalXid = 3;
  return version.xmin < kFirstNormalXid || static_cast<int32_t>(version.xmin - context_.fork_next_xid) < 0 ||
         context_.planted_bug == RowsBug::kTrustsNewXids;
}

Status TableReader::read_unshared(Side side, const std::string& from, const std::vector<TupleVersion>& own,
                                  const std::vector<TupleVersion>& other) {
  std::string tids;
  auto next_other = other.begin();
  for (const TupleVersion& version : own) {
    while (next_other != other.end() && *next_other < version) ++next_other;
    if (next_other != other.end() && *next_other == version && precedes_fork(version)) continue;
    fmt::format_to(std::back_inserter(tids), "{}\"({},{})\"", tids.empty() ? "" : ",", version.block, version.offset);
  }
  if (tids.empty()) return {};
  return read_rows(side, fmt::format("{} t WHERE t.ctid = ANY ('{{{}}}'::tid[])", from, tids));
}

}  // namespace helium::diff::rows
