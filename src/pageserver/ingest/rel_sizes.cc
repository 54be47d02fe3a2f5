#include "pageserver/ingest/rel_sizes.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "common/pg/constants.h"

namespace helium::pageserver {

using layer::Key;

void RelSizes::start_record(Lsn at) {
  CHECK(changed_.empty());
  record_end_lsn_ = at;
  forks_.trim(kMaxEntries);
}

void RelSizes::reset() {
  forks_ = {};
  changed_ = std::vector<pg::RelTag>();
}

Result<std::optional<RelSizeValue>> RelSizes::get(const pg::RelTag& rel) {
  if (const Fork* existing = forks_.find(rel)) return existing->size;
  HELIUM_ASSIGN(const auto size, reader_.rel_size(rel, record_end_lsn_));
  forks_.at(rel).size = size;
  return size;
}

Status RelSizes::drop_if_exists(const pg::RelTag& rel) {
  const bool is_cached = forks_.find(rel) != nullptr;
  if (!is_cached) {
    // PageReader::rel_size() would record each missing fork in the version cache, which all tenants share.
    HELIUM_ASSIGN(const auto versions, reader_.store().reader().get_versions(Key::rel_size(rel), record_end_lsn_));
    if (versions.empty() || versions.front().kind == layer::ValueKind::kTombstone) return {};
  }
  HELIUM_ASSIGN(const auto size, get(rel));
  if (size) drop(rel);
  return {};
}

void RelSizes::update(const pg::RelTag& rel, std::optional<RelSizeValue> size) {
  Fork& fork = forks_.at(rel);
  fork.size = std::move(size);
  if (!std::exchange(fork.changed, true)) changed_.push_back(rel);
}

Result<bool> RelSizes::extend_to_include(const pg::RelTag& rel, uint32_t blkno, RecordWriter& writer) {
  // This fast path avoids the copies that get() makes.
  if (const Fork* fork = forks_.find(rel); fork && fork->size && blkno < fork->size->nblocks) return false;
  if (blkno == UINT32_MAX)
    return fail(ErrorCode::kCorrupt, "invalid block number 4294967295 in relation " + to_string(rel));
  HELIUM_ASSIGN(const auto existing, get(rel));
  RelSizeValue size = existing.value_or(RelSizeValue{});
  if (existing && blkno < size.nblocks) return false;
  const uint32_t gap = blkno - size.nblocks;
  if (gap <= kMaxExplicitZeros) {
    for (uint32_t zero = size.nblocks; zero < blkno; ++zero) writer.put_zero_page(Key::rel_block(rel, zero));
  } else {
    writer.put_data(Key::rel_zero_range(rel, size.nblocks), encode(ZeroRangeValue{blkno}));
    size.has_zero_ranges = true;
  }
  size.nblocks = blkno + 1;
  set(rel, size);
  return true;
}

Status RelSizes::truncate(const pg::RelTag& rel, uint32_t nblocks) {
  HELIUM_ASSIGN(const auto existing, get(rel));
  if (!existing || existing->nblocks <= nblocks) return {};
  RelSizeValue size = *existing;
  size.nblocks = nblocks;
  if (size.copied_from) {
    size.copied_from->nblocks = std::min(size.copied_from->nblocks, nblocks);
    if (size.copied_from->nblocks == 0) size.copied_from.reset();
  }
  set(rel, size);
  return {};
}

void RelSizes::flush(RecordWriter& writer) {
  for (const pg::RelTag& rel : changed_) {
    Fork& fork = forks_.at(rel);
    fork.changed = false;
    if (fork.size)
      writer.put_data(Key::rel_size(rel), encode(*fork.size));
    else
      writer.put_tombstone(Key::rel_size(rel));
  }
  changed_.clear();
}

void SlruSizes::start_record(Lsn at) {
  record_end_lsn_ = at;
  npages_.trim(kMaxEntries);
}

namespace {
uint64_t slru_id(const pg::SlruSegment& segment) { return uint64_t(segment.kind) << 32 | segment.segno; }
}  // namespace

Result<bool> SlruSizes::extend_to_include(const pg::SlruSegment& segment, uint32_t page, RecordWriter& writer) {
  if (page >= pg::kSlruSegPages)
    return fail(ErrorCode::kCorrupt, "page number is out of range for SLRU segment " + to_string(segment));
  uint32_t* existing = npages_.find(slru_id(segment));
  if (existing == nullptr) {
    HELIUM_ASSIGN(const auto stored, reader_.slru_size(segment, record_end_lsn_));
    existing = &npages_.at(slru_id(segment));
    *existing = stored.value_or(0);
  }
  uint32_t& npages = *existing;
  if (page < npages) return false;
  for (uint32_t zero = npages; zero < page; ++zero) writer.put_zero_page(Key::slru_block(segment, zero));
  npages = page + 1;
  writer.put_data(Key::slru_size(segment), encode(SlruSizeValue{npages}));
  return true;
}

void SlruSizes::drop(const pg::SlruSegment& segment, RecordWriter& writer) {
  npages_.at(slru_id(segment)) = 0;
  writer.put_tombstone(Key::slru_size(segment));
}

}  // namespace helium::pageserver
