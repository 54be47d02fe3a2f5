#include "pageserver/read/oracle.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "pageserver/format.h"
#include "pageserver/metrics.h"
#include "common/pg/page/page.h"
#include "common/redo/oracle/mask.h"
#include "common/redo/redo.h"

namespace helium::pageserver {
namespace {

// Describes the first byte after the page header in which the image has a bit that `ours` lacks. Returns an empty
// string if there is none.
std::string compare_vm(ByteView image, ByteView ours) {
  for (size_t at = pg::kPageHeaderSize; at < image.size(); ++at)
    if ((image[at] & ~ours[at]) != std::byte{0})
      return fmt::format("visibility map byte {}: image {:02x}, redo {:02x}", at, static_cast<unsigned>(image[at]),
                         static_cast<unsigned>(ours[at]));
  return {};
}

// Returns true if the visibility map page existed at LSN `first`. Also returns true if its database, as of LSN `now`,
// is a direct or indirect file copy of a database in which the page existed at `first`.
bool existed_at(const PageReader& reader, redo::MapPage page, Lsn first, Lsn now) {
  constexpr int kMaxCopiesOfCopies = 100;
  for (int depth = 0; depth < kMaxCopiesOfCopies; ++depth) {
    const auto highest = reader.rel_size(page.rel, first);
    if (highest && *highest && page.blkno < (*highest)->nblocks) return true;
    const auto size = reader.rel_size(page.rel, now);
    if (!size || !*size || !(*size)->copied_from) return false;
    // This copy links directly to an earlier source (copy_chain.h), so the databases in between are unknown. Assume
    // that the page existed.
    if ((*size)->copied_from->copied_lsn != (*size)->copied_from->lsn) return true;
    if (page.blkno >= (*size)->copied_from->nblocks) return false;
    page.rel.spcnode = (*size)->copied_from->spcnode;
    page.rel.dbnode = (*size)->copied_from->dbnode;
    now = (*size)->copied_from->lsn;
  }
  return true;
}

}  // namespace

void Oracle::check(const PageReader& reader, const pg::DecodedRecord& record, Lsn record_end_lsn) {
  {
    MutexLock lock(mutex_);
    if (!first_lsn_) first_lsn_ = Lsn(record_end_lsn.bytes() - 1);
    const Lsn first_lsn = *first_lsn_;
    copied_maps_.track_record(record, reader.pg_version(), record_end_lsn, [&](const redo::MapPage& page) {
      return existed_at(reader, page, first_lsn, record_end_lsn);
    });
  }
  for (const pg::BlockRef& ref : record.blocks) {
    if (ref.rel.forknum == pg::Fork::kFsm || !redo::redo_is_native(record.rmgr)) continue;
    if (!reader.store().ownership().owns(ref.rel, ref.blkno)) continue;
    const std::string type = pg::record_type_name(record.rmgr, record.info, reader.pg_version());
    const bool has_check_image = ref.image && !ref.image->apply;
    const Result<std::string> compared = has_check_image ? compare(reader, record, ref, record_end_lsn) : "";
    if (!has_check_image || (!compared && is_retryable(compared.error()))) {
      MutexLock lock(mutex_);
      ++counts_[type].unchecked;
      continue;
    }
    const bool differs = !compared || !compared->empty();
    if (metrics_) metrics_->count_redo_check(differs);
    MutexLock lock(mutex_);
    Count& count = counts_[type];
    ++count.compared;
    if (!differs) continue;
    if (!compared) ++count.failed;
    Difference difference{type, fmt::format("{} blk {}", ref.rel, ref.blkno), record_end_lsn,
                          compared ? *compared : compared.error().full_text()};
    if (++count.differences == 1) {
      count.first_difference = fmt::format("{} at {}: {}", difference.location, record_end_lsn, difference.detail);
      log::error("redo differs from PostgreSQL", {{"record", type}, {"difference", count.first_difference}});
    }
    if (differences_.size() < kMaxReportedDifferences) differences_.push_back(std::move(difference));
  }
}

Result<std::string> Oracle::compare(const PageReader& reader, const pg::DecodedRecord& record, const pg::BlockRef& ref,
                                    Lsn record_end_lsn) const {
  HELIUM_ASSIGN(const layer::SharedBytes reconstructed, reader.get_rel_page(ref.rel, ref.blkno, record_end_lsn));
  Bytes ours = reconstructed.to_bytes();
  Bytes image(pg::kBlockSize);
  HELIUM_TRY(pg::restore_image(*ref.image, image));
  {
    MutexLock lock(mutex_);
    copied_maps_.copy_unknown_bits({ref.rel, ref.blkno}, ours, image);
  }
  if (ref.rel.forknum == pg::Fork::kVm) return compare_vm(image, ours);
  for (Bytes* page : {&ours, &image}) HELIUM_TRY(redo::mask_page(record.rmgr, record.info, ref.rel, ref.blkno, *page));
  const auto at = redo::compare_pages(image, ours);
  if (!at) return std::string();
  return fmt::format("byte {}: image {:02x}, redo {:02x}", *at, static_cast<unsigned>(image[*at]),
                     static_cast<unsigned>(ours[*at]));
}

std::map<std::string, Oracle::Count> Oracle::counts() const {
  MutexLock lock(mutex_);
  return counts_;
}

std::vector<Oracle::Difference> Oracle::differences() const {
  MutexLock lock(mutex_);
  return differences_;
}

}  // namespace helium::pageserver
