#include "pageserver/read/size_check.h"

#include <algorithm>
#include <map>

#include "pageserver/format.h"
#include "common/redo/redo.h"

namespace helium::pageserver {
namespace {

using layer::Key;
using layer::KeyRange;
using layer::ValueKind;
using layer::Version;

Result<bool> is_zeroed_at(const layer::TimelineStore& store, const Key& key, Lsn lsn) {
  HELIUM_ASSIGN(const auto version, store.reader().get_latest(key, lsn));
  return version && version->lsn == lsn && version->kind == ValueKind::kZeroPage;
}

// Describes what is wrong with a size that went from `size_before` to `size_after` in a record that touches blocks up
// to `last`. Returns an empty string if the size is valid.
std::string find_size_problem(uint32_t size_before, uint32_t size_after, uint32_t last, const char* unit) {
  if (size_after < std::max(size_before, last + 1))
    return fmt::format("the size was {} {} before a record that touches number {}, and is only {} after it",
                       size_before, unit, last, size_after);
  return "";
}

Result<bool> has_zero_range_over(const PageReader& reader, const pg::RelTag& rel, uint32_t blkno, Lsn end) {
  bool found = false;
  HELIUM_TRY(reader.store().reader().scan_latest(KeyRange::rel_zero_ranges(rel), end,
                                                 [&](const Key& key, const Version& version) {
                                                   found = found || (version.lsn == end && key.blkno() <= blkno);
                                                   return !found && key.blkno() <= blkno;
                                                 }));
  return found;
}

Status check_fork(const PageReader& reader, const pg::RelTag& rel, uint32_t last, Lsn before, Lsn end,
                  std::vector<SizeFinding>& findings) {
  HELIUM_ASSIGN(const auto current, reader.rel_size(rel, end));
  HELIUM_ASSIGN(const auto earlier, reader.rel_size(rel, before));
  const uint32_t size_before = earlier ? earlier->nblocks : 0;
  std::string problem = find_size_problem(size_before, current ? current->nblocks : 0, last, "blocks");
  if (problem.empty() && size_before > 0) {
    HELIUM_ASSIGN(bool zeroed, is_zeroed_at(reader.store(), Key::rel_block(rel, size_before - 1), end));
    if (!zeroed && current->has_zero_ranges) {
      HELIUM_ASSIGN(zeroed, has_zero_range_over(reader, rel, size_before - 1, end));
    }
    if (zeroed) problem = fmt::format("block {} existed before the record, and is zeroed after it", size_before - 1);
  }
  if (!problem.empty()) findings.push_back({to_string(rel), std::move(problem)});
  return {};
}

Status check_slru_segment(const PageReader& reader, const pg::SlruSegment& segment, uint32_t last, Lsn before, Lsn end,
                          std::vector<SizeFinding>& findings) {
  HELIUM_ASSIGN(const auto current, reader.slru_size(segment, end));
  HELIUM_ASSIGN(const auto earlier, reader.slru_size(segment, before));
  const uint32_t size_before = earlier.value_or(0);
  std::string problem = find_size_problem(size_before, current.value_or(0), last, "pages");
  // Check that the previously last page was not zeroed, unless the record refers to that page and so may zero it.
  if (problem.empty() && size_before > 0 && size_before - 1 != last) {
    HELIUM_ASSIGN(const bool zeroed, is_zeroed_at(reader.store(), Key::slru_block(segment, size_before - 1), end));
    if (zeroed) problem = fmt::format("page {} existed before the record, and is zeroed after it", size_before - 1);
  }
  if (!problem.empty()) findings.push_back({to_string(segment), std::move(problem)});
  return {};
}

}  // namespace

Result<std::vector<SizeFinding>> check_sizes(const PageReader& reader, const pg::DecodedRecord& record, Lsn before,
                                             Lsn end) {
  std::vector<SizeFinding> findings;
  // These records may shrink forks and never extend them.
  for (const pg::Rmgr shrinking_rmgr : {pg::Rmgr::kSmgr, pg::Rmgr::kDbase, pg::Rmgr::kTblspc})
    if (record.rmgr == static_cast<uint8_t>(shrinking_rmgr)) return findings;

  std::map<pg::RelTag, uint32_t> forks;
  for (const pg::BlockRef& ref : record.blocks) {
    if (ref.rel.forknum == pg::Fork::kFsm || redo::redo_has_no_effect(record, ref)) continue;
    uint32_t& last = forks[ref.rel];
    last = std::max(last, ref.blkno);
  }
  for (const auto& [rel, last] : forks) HELIUM_TRY(check_fork(reader, rel, last, before, end, findings));

  if (!reader.has_slrus()) return findings;
  std::map<pg::SlruSegment, uint32_t> segments;
  HELIUM_TRY(redo::for_each_slru_effect(record, reader.pg_version(), [&](const redo::SlruEffect& effect) {
    // Skip pg_commit_ts, because which of its pages exist depends on when track_commit_timestamp was on.
    if (effect.segment.kind == pg::SlruKind::kCommitTs) return;
    uint32_t& last = segments[effect.segment];
    last = std::max(last, effect.page_in_segment);
  }));
  for (const auto& [segment, last] : segments)
    HELIUM_TRY(check_slru_segment(reader, segment, last, before, end, findings));
  return findings;
}

}  // namespace helium::pageserver
