#include "pageserver/read/page_reader.h"

#include "common/base/threads/mutex.h"
#include "pageserver/format.h"

#include <algorithm>

#include "pageserver/metrics.h"
#include "common/redo/index/brin_page.h"
#include "common/redo/redo.h"

namespace helium::pageserver {
namespace {

using layer::Key;
using layer::KeyRange;
using layer::SharedBytes;
using layer::ValueKind;
using layer::Version;

constexpr size_t kScanRequestBlocks = 24, kScanForkBlocks = 4096;
constexpr size_t kLoadedCopiesMax = 16;

SharedBytes zero_page() {
  static const SharedBytes page = SharedBytes::copy_of(Bytes(pg::kBlockSize));
  return page;
}

Result<SharedBytes> page_from_version(const Version& version) {
  if (version.kind == ValueKind::kZeroPage) return zero_page();
  if (version.kind != ValueKind::kImage)
    return fail(ErrorCode::kCorrupt,
                fmt::format("unexpected value kind {} in the history of a page", to_string(version.kind)));
  if (version.bytes.size() == pg::kBlockSize) return version.bytes;
  return fail(ErrorCode::kCorrupt,
              fmt::format("page image has an invalid size of {} bytes at {}", version.bytes.size(), version.lsn));
}

// Returns the page on which redo starts. That is the oldest of `versions` if it is a full page, zeros if it is a record
// that initializes the page, and otherwise the result of `read_base`.
Result<SharedBytes> base_page(std::span<const Version> versions,
                              const std::function<Result<SharedBytes>()>& read_base) {
  if (!versions.empty() && versions.back().kind != ValueKind::kRecord) return page_from_version(versions.back());
  if (!versions.empty() && versions.back().will_init) return zero_page();
  if (read_base) return read_base();
  return fail(ErrorCode::kCorrupt,
              versions.empty()
                  ? "storage has no version of this block, although it is within "
                    "the size of its fork"
                  : fmt::format("the page's history begins at {} without a base image", versions.back().lsn));
}

}  // namespace

PageReader::PageReader(std::shared_ptr<layer::TimelineStore> store, int pg_version, std::shared_ptr<Metrics> metrics,
                       StepLimits limits)
    : store_(std::move(store)), pg_version_(pg_version), metrics_(std::move(metrics)), limits_(limits) {}

Result<std::optional<RelSizeValue>> PageReader::rel_size(const pg::RelTag& rel, Lsn at) const {
  HELIUM_ASSIGN(const auto version, store_->reader().get_latest(Key::rel_size(rel), at));
  if (!version || version->kind == ValueKind::kTombstone) return std::nullopt;
  HELIUM_ASSIGN(RelSizeValue value, decode_rel_size(version->bytes));
  return value;
}

Result<std::optional<uint32_t>> PageReader::slru_size(const pg::SlruSegment& segment, Lsn at) const {
  HELIUM_TRY(check_owned(Key::slru_size(segment)));
  HELIUM_ASSIGN(const auto version, store_->reader().get_latest(Key::slru_size(segment), at));
  if (!version || version->kind == ValueKind::kTombstone) return std::nullopt;
  HELIUM_ASSIGN(const SlruSizeValue value, decode_slru_size(version->bytes));
  return value.npages;
}

Result<SharedBytes> PageReader::get_rel_page(const pg::RelTag& rel, uint32_t blkno, Lsn at) const {
  return read_rel_page(rel, blkno, {at});
}

Result<SharedBytes> PageReader::get_rel_page(const pg::RelTag& rel, const RelSizeValue& size, uint32_t blkno,
                                             Lsn at) const {
  return read_rel_page(rel, size, blkno, {at});
}

Status PageReader::get_rel_pages(const pg::RelTag& rel, const RelSizeValue& size, std::span<const uint32_t> blknos,
                                 Lsn at, const PageConsumer& consume) const {
  const bool is_scan = blknos.size() >= kScanRequestBlocks && size.nblocks >= kScanForkBlocks;
  return read_rel_pages(rel, size, blknos, {.at = at, .is_scan = is_scan}, consume);
}

Result<SharedBytes> PageReader::get_slru_page(const pg::SlruSegment& segment, uint32_t page, Lsn at) const {
  return read_slru_page(segment, page, {at});
}

Result<Bytes> PageReader::reconstruct_page(const Key& key, Lsn at) const {
  HELIUM_ASSIGN(const SharedBytes page, read_page(key, {.at = at, .fills_cache = false}));
  return page.to_bytes();
}

Result<SharedBytes> PageReader::read_page_uncached(const Key& key, Lsn at) const {
  return read_page(key, {.at = at, .reads_cache = false, .fills_cache = false});
}

Result<SharedBytes> PageReader::read_page(const Key& key, const ReadOptions& options) const {
  if (!key.is_block()) return fail(ErrorCode::kInvalid, to_string(key) + " is not the key of a page");
  return key.kind() == layer::KeyKind::kSlruBlock ? read_slru_page(key.slru_segment(), key.blkno(), options)
                                                  : read_rel_page(key.rel(), key.blkno(), options);
}

Result<SharedBytes> PageReader::read_rel_page(const pg::RelTag& rel, uint32_t blkno, const ReadOptions& options) const {
  HELIUM_ASSIGN(const auto size, rel_size(rel, options.at));
  if (size) return read_rel_page(rel, *size, blkno, options);
  return fail(ErrorCode::kNotFound, fmt::format("relation {} does not exist at {}", rel, options.at));
}

Result<SharedBytes> PageReader::read_rel_page(const pg::RelTag& rel, const RelSizeValue& size, uint32_t blkno,
                                              const ReadOptions& options) const {
  Result<SharedBytes> result;
  HELIUM_TRY(read_rel_pages(rel, size, {&blkno, 1}, options,
                            [&](uint32_t, Result<SharedBytes> page) { result = std::move(page); }));
  return result;
}

Status PageReader::read_rel_pages(const pg::RelTag& rel, const RelSizeValue& size, std::span<const uint32_t> blknos,
                                  const ReadOptions& options, const PageConsumer& consume) const {
  for (const uint32_t blkno : blknos) HELIUM_TRY(check_owned(Key::rel_block(rel, blkno)));
  std::vector<HistoryFloor> floors(blknos.size());
  for (size_t i = 0; i < blknos.size() && size.copied_from; ++i)
    floors[i] = floor_of_copy(rel, *size.copied_from, blknos[i], options);
  if (size.has_zero_ranges) HELIUM_TRY(apply_zero_ranges(rel, blknos, options.at, floors));
  std::vector<layer::BlockQuery> queries;
  queries.reserve(blknos.size());
  for (size_t i = 0; i < blknos.size(); ++i) {
    if (blknos[i] >= size.nblocks) continue;
    queries.push_back({Key::rel_block(rel, blknos[i]), floors[i].after_lsn, options.reads_cache, options.is_scan});
  }
  HELIUM_ASSIGN(const std::vector<layer::BlockHistory> histories, store_->reader().get_blocks(queries, options.at));

  for (size_t i = 0, next = 0; i < blknos.size(); ++i) {
    Result<SharedBytes> page;
    if (blknos[i] >= size.nblocks) {
      page = fail(ErrorCode::kNotFound, fmt::format("the fork has only {} blocks", size.nblocks));
    } else if (histories[next].is_deferred && queries.size() > 1) {
      HELIUM_ASSIGN(const auto single_history, store_->reader().get_blocks({&queries[next++], 1}, options.at));
      page = reconstruct(single_history.front(), floors[i], options);
    } else {
      page = reconstruct(histories[next++], floors[i], options);
    }
    // If the ownership has narrowed meanwhile, a job may have removed some of the block's versions.
    HELIUM_TRY(check_owned(Key::rel_block(rel, blknos[i])));
    if (!page)
      page = fail(std::move(page).error().context(fmt::format("get page {} blk {} at {}", rel, blknos[i], options.at)));
    if (!page && is_retryable(page.error())) return fail(std::move(page).error());
    consume(blknos[i], std::move(page));
  }
  return {};
}

PageReader::HistoryFloor PageReader::floor_of_copy(const pg::RelTag& rel, const RelSizeValue::CopiedFrom& from,
                                                   uint32_t blkno, ReadOptions options) const {
  if (blkno >= from.nblocks) return {};
  return {from.copied_lsn, [=, this] { return read_source_page(rel, from, blkno, options); }, true};
}

Result<SharedBytes> PageReader::read_source_page(const pg::RelTag& rel, RelSizeValue::CopiedFrom from, uint32_t blkno,
                                                 ReadOptions options) const {
  // The block's versions in each database along the chain of copies that changed it, newest copy first.
  struct Link {
    layer::BlockHistory history;
    Lsn after, at;
  };
  std::vector<Link> links;
  HistoryFloor floor;
  while (true) {
    const pg::RelTag source{from.spcnode, from.dbnode, rel.relnode, rel.forknum};
    if (from.lsn >= options.at)
      return fail(ErrorCode::kCorrupt, fmt::format("a database copy read at {} has an invalid source: {} at {} is "
                                                   "not older than the copy",
                                                   options.at, source, from.lsn));
    options.at = from.lsn;
    HELIUM_ASSIGN(const auto size, rel_size(source, options.at));
    if (!size || blkno >= size->nblocks)
      return fail(ErrorCode::kCorrupt,
                  fmt::format("the block is missing in {} at {}, the source of a database copy", source, options.at));
    floor = size->copied_from ? floor_of_copy(source, *size->copied_from, blkno, options) : HistoryFloor();
    if (size->has_zero_ranges) HELIUM_TRY(apply_zero_ranges(source, {&blkno, 1}, options.at, {&floor, 1}));
    const layer::BlockQuery query{Key::rel_block(source, blkno), floor.after_lsn, options.reads_cache, options.is_scan};
    HELIUM_ASSIGN(std::vector<layer::BlockHistory> found, store_->reader().get_blocks({&query, 1}, options.at));
    const Result<std::vector<Version>>& versions = found.front().versions;
    if (!versions && !found.front().is_deferred) return fail(versions.error());
    const bool is_last = !floor.is_copy || (versions && !versions->empty() && versions->back().will_init);
    if (is_last || !versions || !versions->empty()) {
      // In a long chain of copies, the versions are read again later, so that they are not all in memory together.
      if (links.size() >= kLoadedCopiesMax) found.front() = {.key = query.key, .is_deferred = true};
      links.push_back({std::move(found.front()), floor.after_lsn, options.at});
    }
    if (is_last) break;
    from = *size->copied_from;
  }
  SharedBytes page;
  for (auto link = links.rbegin(); link != links.rend(); ++link) {
    floor.after_lsn = link->after;
    options.at = link->at;
    HELIUM_ASSIGN(page, reconstruct(link->history, floor, options));
    floor.base = [page]() -> Result<SharedBytes> { return page; };
  }
  return page;
}

Status PageReader::apply_zero_ranges(const pg::RelTag& rel, std::span<const uint32_t> blknos, Lsn at,
                                     std::span<HistoryFloor> floors) const {
  Status decoded;
  HELIUM_TRY(
      store_->reader().scan_latest(KeyRange::rel_zero_ranges(rel), at, [&](const Key& key, const Version& version) {
        auto range = decode_zero_range(version.bytes);
        if (!range) {
          decoded = fail(std::move(range).error());
          return false;
        }
        for (size_t i = 0; i < blknos.size(); ++i) {
          if (key.blkno() <= blknos[i] && blknos[i] < range->end && version.lsn > floors[i].after_lsn)
            floors[i] = {Lsn(version.lsn.bytes() - 1), zero_page};
        }
        return true;
      }));
  return decoded;
}

Result<SharedBytes> PageReader::read_slru_page(const pg::SlruSegment& segment, uint32_t page,
                                               const ReadOptions& options) const {
  HELIUM_ASSIGN(const auto npages, slru_size(segment, options.at));
  const auto context = [&](Error error) {
    return fail(std::move(error).context(fmt::format("get page {} page {} at {}", segment, page, options.at)));
  };
  if (!npages) return context({ErrorCode::kNotFound, "the segment does not exist"});
  if (page >= *npages) return context({ErrorCode::kNotFound, fmt::format("the segment has only {} pages", *npages)});
  const layer::BlockQuery query{Key::slru_block(segment, page), Lsn(), options.reads_cache};
  HELIUM_ASSIGN(const auto histories, store_->reader().get_blocks({&query, 1}, options.at));
  auto reconstructed = reconstruct(histories.front(), HistoryFloor{}, options);
  if (!reconstructed) return context(std::move(reconstructed).error());
  return reconstructed;
}

Result<SharedBytes> PageReader::reconstruct(const layer::BlockHistory& history, const HistoryFloor& floor,
                                            const ReadOptions& options) const {
  if (history.is_deferred) return reconstruct_in_pieces(history.key, floor, options.at);
  if (!history.versions) return fail(history.versions.error());
  std::span<const Version> records = *history.versions;
  HELIUM_ASSIGN(SharedBytes base, base_page(records, floor.base));
  if (!records.empty() && records.back().kind != ValueKind::kRecord) records = records.first(records.size() - 1);
  if (metrics_ && options.fills_cache) metrics_->count_replayed(records.size());
  const bool fills_cache = options.fills_cache && !options.is_scan && history.ticket;
  if (records.empty() && !fills_cache) return base;

  const auto page = std::make_shared<Bytes>(base.to_bytes());
  HELIUM_TRY(replay(history.key, records, *page));
  SharedBytes reconstructed(page, *page);
  if (fills_cache) store_->reader().cache_page(history, reconstructed);
  return reconstructed;
}

Result<SharedBytes> PageReader::reconstruct_in_pieces(const Key& key, const HistoryFloor& floor, Lsn at) const {
  Bytes page;
  const auto apply = [&](const Version& version) -> Status {
    if (page.empty()) {
      HELIUM_ASSIGN(const SharedBytes base, base_page({&version, 1}, floor.base));
      page = base.to_bytes();
    }
    return version.kind == ValueKind::kRecord ? replay(key, {&version, 1}, page) : Status();
  };
  HELIUM_TRY(store_->reader().for_each_version(key, floor.after_lsn, at, apply));
  return page.empty() ? base_page({}, floor.base) : SharedBytes::copy_of(page);
}

// Applies `records`, which are ordered newest first, to `page`.
Status PageReader::replay(const Key& key, std::span<const Version> records, MutableByteView page) const {
  pg::DecodedRecord record;
  for (auto version = records.rbegin(); version != records.rend(); ++version) {
    if (auto decoded = pg::decode_record(version->bytes, pg_version_, record); !decoded)
      return fail(std::move(decoded).error().context(fmt::format("record that ends at {}", version->lsn)));
    Status status = key.kind() == layer::KeyKind::kRelBlock
                        ? redo_rel(record, version->lsn, key.rel(), key.blkno(), page)
                        : redo_slru(record, version->lsn, key.slru_segment(), key.blkno(), page);
    if (!status)
      return fail(std::move(status).error().context(fmt::format(
          "redo {} that ends at {}", pg::record_type_name(record.rmgr, record.info, pg_version_), version->lsn)));
  }
  return {};
}

Status PageReader::redo_rel(const pg::DecodedRecord& record, Lsn lsn, const pg::RelTag& rel, uint32_t blkno,
                            MutableByteView page) const {
  redo::RedoContext context;
  context.record_end_lsn = lsn;
  context.pg_version = pg_version_;
  context.blkno = blkno;
  context.rel = rel;
  if (redo::redo_depends_on_hint_logging(record, pg_version_)) {
    HELIUM_ASSIGN(context.data_checksums_or_wal_log_hints, hints_logged_at(lsn));
  }
  for (const pg::BlockRef& ref : record.blocks) {
    if (ref.rel != rel || ref.blkno != blkno) continue;
    HELIUM_TRY(redo::redo_block_in_place(record, ref, context, page));
    // CREATE DATABASE logs BRIN revmap pages without their entries, and ingest restores them from the source database
    // (ingest_revmaps.cc). If it could not read the source, it stored the incomplete record, so the read must fail.
    if (record.rmgr == static_cast<uint8_t>(pg::Rmgr::kXlog) && rel.forknum == pg::Fork::kMain &&
        redo::is_brin_revmap_page(page) && !redo::has_brin_revmap_entries(page))
      return fail(ErrorCode::kRedo, "a BRIN revmap page was copied from a page that cannot be read",
                  "Run REINDEX on the index.");
    return {};
  }
  if (rel.forknum == pg::Fork::kVm) return redo::redo_vm_side_effect(record, context, page);
  return fail(ErrorCode::kCorrupt, "the WAL record does not reference this block");
}

Status PageReader::redo_slru(const pg::DecodedRecord& record, Lsn lsn, const pg::SlruSegment& segment,
                             uint32_t page_in_segment, MutableByteView page) const {
  redo::RedoContext context;
  context.record_end_lsn = lsn;
  context.pg_version = pg_version_;
  return redo::redo_slru_page(record, segment, page_in_segment, context, page);
}

Result<bool> PageReader::hints_logged_at(Lsn lsn) const {
  HELIUM_ASSIGN(const auto version, store_->reader().get_latest(Key::control_file(), lsn));
  if (!version) return fail(ErrorCode::kCorrupt, "the timeline has no control file");
  {
    MutexLock lock(hints_mutex_);
    if (hints_version_ == version->lsn) return hints_value_;
  }
  HELIUM_ASSIGN(const pg::ControlFile control, pg::ControlFile::parse(version->bytes, pg_version_));
  const bool logged = control.data_checksums() || control.wal_log_hints();
  MutexLock lock(hints_mutex_);
  hints_version_ = version->lsn;
  hints_value_ = logged;
  return logged;
}

// Bypasses the version cache. The file is read only when a compute or ingest starts, and would take 8 kB of cache per
// branch.
Result<pg::ControlFile> PageReader::control_file(Lsn at) const {
  HELIUM_ASSIGN(const auto versions, store_->reader().get_versions(Key::control_file(), at));
  if (versions.empty()) return fail(ErrorCode::kCorrupt, "the timeline has no control file at " + to_string(at));
  return pg::ControlFile::parse(versions.front().bytes, pg_version_);
}

Result<std::vector<PageReader::RelFork>> PageReader::list_rels(uint32_t spcnode, uint32_t dbnode, Lsn at) const {
  return list_rels(KeyRange::rel_sizes(spcnode, dbnode), at);
}

Result<std::vector<PageReader::RelFork>> PageReader::list_all_rels(Lsn at) const {
  return list_rels(KeyRange::all_of(layer::KeyKind::kRelSize), at);
}

Result<std::vector<PageReader::RelFork>> PageReader::list_rels(const KeyRange& sizes, Lsn at) const {
  std::vector<RelFork> rels;
  HELIUM_TRY(for_each_rel(at, [&](const RelFork& fork) { rels.push_back(fork); }, sizes));
  return rels;
}

Status PageReader::for_each_rel(Lsn at, const std::function<void(const RelFork&)>& visit, const KeyRange& sizes) const {
  uint64_t count = 0;
  Status decoded;
  HELIUM_TRY(store_->reader().scan_latest(sizes, at, [&](const Key& key, const Version& version) {
    auto size = decode_rel_size(version.bytes);
    if (!size) {
      decoded = fail(std::move(size).error().context(to_string(key)));
      return false;
    }
    visit({key.rel(), *size});
    return ++count <= limits_.files();
  }));
  if (count > limits_.files())
    return exceeds_memory_budget(fmt::format("the branch has at least {} relation forks", count));
  return decoded;
}

Result<std::vector<PageReader::SlruSegmentSize>> PageReader::list_slru(pg::SlruKind kind, Lsn at) const {
  HELIUM_TRY(check_owned(KeyRange::slru_sizes(kind).start));
  std::vector<SlruSegmentSize> segments;
  Status decoded;
  HELIUM_TRY(store_->reader().scan_latest(KeyRange::slru_sizes(kind), at, [&](const Key& key, const Version& version) {
    auto size = decode_slru_size(version.bytes);
    if (!size) {
      decoded = fail(std::move(size).error().context(to_string(key)));
      return false;
    }
    segments.push_back({key.slru_segment(), size->npages});
    return segments.size() <= limits_.files();
  }));
  if (segments.size() > limits_.files())
    return exceeds_memory_budget(fmt::format("the branch has at least {} SLRU segments", segments.size()));
  HELIUM_TRY(decoded);
  return segments;
}

Result<std::vector<PageReader::SlruSegmentSize>> PageReader::list_slru(Lsn at) const {
  std::vector<SlruSegmentSize> all;
  for (int kind = 0; kind < pg::kSlruKindCount; ++kind) {
    HELIUM_ASSIGN(const auto segments, list_slru(static_cast<pg::SlruKind>(kind), at));
    all.insert(all.end(), segments.begin(), segments.end());
  }
  return all;
}

}  // namespace helium::pageserver
