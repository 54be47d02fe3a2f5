#include "pageserver/read/page_check.h"

#include "pageserver/format.h"
#include "common/pg/page/page.h"

namespace helium::pageserver {
namespace {

constexpr uint64_t kProgressPages = 64;
// After its header, a visibility map page has two bits for each heap page. The lower bit means all-visible. Source:
// PostgreSQL 15 visibilitymap.c.
constexpr uint32_t kHeapPagesPerMapByte = 4;
constexpr uint32_t kHeapPagesPerMapPage = (pg::kBlockSize - pg::kPageHeaderSize) * kHeapPagesPerMapByte;

}  // namespace

PageCheck::MapSource PageCheck::maps_of(const PageReader& shard_zero, Lsn at) {
  return [&shard_zero, at](const pg::RelTag& map, uint32_t blkno) -> Result<layer::SharedBytes> {
    auto page = shard_zero.get_rel_page(map, blkno, at);
    // A damaged map page is reported when the map fork itself is checked.
    const bool is_damaged = !page && !is_retryable(page.error()) && page.error().code != ErrorCode::kLsnTooOld;
    return is_damaged ? layer::SharedBytes() : page;
  };
}

Status PageCheck::run(PageFindings& findings) {
  findings_ = &findings;
  HELIUM_ASSIGN(const auto forks, reader_.list_all_rels(at_));
  HELIUM_ASSIGN(const auto segments,
                reader_.has_slrus() ? reader_.list_slru(at_) : std::vector<PageReader::SlruSegmentSize>());
  for (const PageReader::RelFork& fork : forks)
    if (fork.rel.forknum != pg::Fork::kFsm)
      total_ += layer::count_owned_blocks(ownership_, layer::KeyRange::rel_blocks(fork.rel, 0, fork.size.nblocks));
  for (const PageReader::SlruSegmentSize& segment : segments) total_ += segment.npages;
  for (const PageReader::RelFork& fork : forks) HELIUM_TRY(check_fork(fork));
  for (const PageReader::SlruSegmentSize& segment : segments) HELIUM_TRY(check_segment(segment));
  return {};
}

Status PageCheck::check_fork(const PageReader::RelFork& fork) {
  if (fork.rel.forknum == pg::Fork::kFsm) return {};
  if (ownership_.number == 0) ++findings_->forks;  // The findings of all shards are added up.
  for (uint32_t blkno = 0; blkno < fork.size.nblocks; ++blkno) {
    if (!ownership_.owns(fork.rel, blkno)) continue;
    HELIUM_TRY(report_progress());
    const auto page = reader_.read_page_uncached(layer::Key::rel_block(fork.rel, blkno), at_);
    if (!page && is_retryable(page.error())) return fail(page.error());
    HELIUM_ASSIGN(const bool marked, is_marked_all_visible(fork.rel, blkno));
    const std::string problem = page ? find_page_problem(page->view(), marked) : page.error().full_text();
    ++findings_->pages[static_cast<size_t>(fork.rel.forknum)];
    if (!problem.empty()) add_difference(fmt::format("{} blk {}", fork.rel, blkno), problem);
  }
  return {};
}

Status PageCheck::check_segment(const PageReader::SlruSegmentSize& segment) {
  uint64_t& pages = findings_->slru_pages[std::string(pg::slru_dir(segment.segment.kind))];
  for (uint32_t number = 0; number < segment.npages; ++number) {
    HELIUM_TRY(report_progress());
    ++pages;
    const auto page = reader_.read_page_uncached(layer::Key::slru_block(segment.segment, number), at_);
    if (!page && is_retryable(page.error())) return fail(page.error());
    if (!page) add_difference(fmt::format("{} page {}", segment.segment, number), page.error().full_text());
  }
  return {};
}

std::string PageCheck::find_page_problem(ByteView page, bool marked) {
  if (pg::page_is_new(page)) {
    if (!pg::page_all_zero(page)) return "the page has an empty header but is not all zeros";
    ++findings_->zero_pages;
    return marked ? "the page is empty but is marked all-visible in the visibility map" : "";
  }
  if (!pg::page_header_valid(page)) return "the page header is invalid";
  if (pg::page_lsn(page) > at_)
    return fmt::format("the page's LSN {} is later than the LSN at which it was read", pg::page_lsn(page));
  if (marked && (pg::page_flags(page) & pg::kPdAllVisible) == 0)
    return "the page is marked all-visible in the visibility map but lacks PD_ALL_VISIBLE";
  return "";
}

Result<bool> PageCheck::is_marked_all_visible(const pg::RelTag& rel, uint32_t blkno) {
  if (rel.forknum != pg::Fork::kMain) return false;
  const pg::RelTag map{rel.spcnode, rel.dbnode, rel.relnode, pg::Fork::kVm};
  const uint32_t map_blkno = blkno / kHeapPagesPerMapPage;
  if (!is_map_cached_ || map_rel_ != map || map_blkno_ != map_blkno) {
    is_map_cached_ = true;
    map_rel_ = map;
    map_blkno_ = map_blkno;
    map_page_ = {};
    HELIUM_ASSIGN(const auto size, reader_.rel_size(map, at_));
    if (size && map_blkno < size->nblocks) {
      HELIUM_ASSIGN(map_page_, maps_(map, map_blkno));
    }
  }
  if (map_page_.empty()) return false;
  const uint32_t bit = blkno % kHeapPagesPerMapPage;
  const std::byte byte = map_page_.view()[pg::kPageHeaderSize + bit / kHeapPagesPerMapByte];
  const bool marked = ((byte >> (2 * (bit % kHeapPagesPerMapByte))) & std::byte{1}) != std::byte{0};
  if (marked) ++findings_->map_bits;
  return marked;
}

Status PageCheck::report_progress() {
  if (done_++ % kProgressPages == 0 && !progress_(done_, total_))
    return fail(ErrorCode::kCanceled, "the page check was canceled");
  return {};
}

void PageCheck::add_difference(std::string location, std::string detail) {
  if (++findings_->differences <= PageFindings::kMaxReportedDifferences)
    findings_->first_differences.push_back({std::move(location), std::move(detail)});
}

}  // namespace helium::pageserver
