#include "pageserver/ingest/rel_sizes.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "common/pg/constants.h"

namespace helium::pageserver {

using layer::Key;

void RelSizes::start(Lsn at) {
  CHECK(changed_.empty());
  at_ = at;
  forks_.trim(kMaxEntries);
}

void RelSizes::reset() {
  forks_.clear();
  changed_.clear();
}

Result<std::optional<RelSizeValue>> RelSizes::get(const pg::RelTag& rel) {
  if (const Fork* known = forks_.find(rel)) return known->size;
  HELIUM_ASSIGN(const auto size, reader_.rel_size(rel, at_));
  forks_.at(rel).size = size;
  return size;
}

void RelSizes::change(const pg::RelTag& rel, std::optional<RelSizeValue> size) {
  Fork& fork = forks_.at(rel);
  fork.size = std::move(size);
  if (!std::exchange(fork.changed, true)) changed_.push_back(rel);
}

Result<bool> RelSizes::extend_to_hold(const pg::RelTag& rel, uint32_t blkno, RecordWriter& out) {
  // This fast path avoids the copies that get() makes.
  if (const Fork* fork = forks_.find(rel); fork && fork->size && blkno < fork->size->nblocks) return false;
  if (blkno == UINT32_MAX) return fail(ErrorCode::kCorrupt, "invalid block number 4294967295 in relation " + to_string(rel));
  HELIUM_ASSIGN(const auto known, get(rel));
  RelSizeValue size = known.value_or(RelSizeValue{});
  if (known && blkno < size.nblocks) return false;
  const uint32_t gap = blkno - size.nblocks;
  if (gap <= kMaxExplicitZeros) {
    for (uint32_t zero = size.nblocks; zero < blkno; ++zero) out.put_zero_page(Key::rel_block(rel, zero));
  } else {
    out.put_data(Key::rel_zero_range(rel, size.nblocks), encode(ZeroRangeValue{blkno}));
    size.has_zero_ranges = true;
  }
  size.nblocks = blkno + 1;
  set(rel, size);
  return true;
}

Status RelSizes::truncate(const pg::RelTag& rel, uint32_t nblocks) {
  HELIUM_ASSIGN(const auto known, get(rel));
  if (!known || known->nblocks <= nblocks) return {};
  RelSizeValue size = *known;
  size.nblocks = nblocks;
  if (size.copied_from) {
    size.copied_from->nblocks = std::min(size.copied_from->nblocks, nblocks);
    if (size.copied_from->nblocks == 0) size.copied_from.reset();
  }
  set(rel, size);
  return {};
}

void RelSizes::flush(RecordWriter& out) {
  for (const pg::RelTag& rel : changed_) {
    Fork& fork = forks_.at(rel);
    fork.changed = false;
    if (fork.size)
      out.put_data(Key::rel_size(rel), encode(*fork.size));
    else
      out.put_tombstone(Key::rel_size(rel));
  }
  changed_.clear();
}

void SlruSizes::start(Lsn at) {
  at_ = at;
  npages_.trim(kMaxEntries);
}

namespace {
uint64_t slru_id(const pg::SlruSegment& segment) { return uint64_t(segment.kind) << 32 | segment.segno; }
}  // namespace

Result<bool> SlruSizes::extend_to_hold(const pg::SlruSegment& segment, uint32_t page, RecordWriter& out) {
  if (page >= pg::kSlruSegPages) return fail(ErrorCode::kCorrupt, "page number is out of range for SLRU segment " + to_string(segment));
  uint32_t* known = npages_.find(slru_id(segment));
  if (known == nullptr) {
    HELIUM_ASSIGN(const auto stored, reader_.slru_size(segment, at_));
    known = &npages_.at(slru_id(segment));
    *known = stored.value_or(0);
  }
  uint32_t& npages = *known;
  if (page < npages) return false;
  for (uint32_t zero = npages; zero < page; ++zero) out.put_zero_page(Key::slru_block(segment, zero));
  npages = page + 1;
  out.put_data(Key::slru_size(segment), encode(SlruSizeValue{npages}));
  return true;
}

void SlruSizes::drop(const pg::SlruSegment& segment, RecordWriter& out) {
  npages_.at(slru_id(segment)) = 0;
  out.put_tombstone(Key::slru_size(segment));
}

}  // namespace helium::pageserver
