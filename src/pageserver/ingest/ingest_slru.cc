// Ingests the pages and segments of clog, multixact and commit timestamps.

#include "pageserver/ingest/ingest.h"
#include "common/redo/redo.h"
#include "common/redo/side_effects.h"
#include "common/redo/slru_parts.h"

namespace helium::pageserver {

using layer::Key;

namespace {
// PostgreSQL's COMMIT_TS_XACTS_PER_PAGE. Each entry takes 10 bytes: an 8-byte timestamp and a 2-byte origin id.
constexpr uint32_t kCommitTsPerPage = pg::kBlockSize / 10;
// A larger record is divided among its pages.
constexpr size_t kWholeSlruRecordBytesMax = 256;
// PostgreSQL creates each page with a record of its own, so only a forged record comes near this limit.
constexpr size_t kNewSlruPagesMax = 4096;
}  // namespace

Status Ingest::put_slru_effects(const RecordContext& context) {
  if (!is_shard_zero()) return {};
  redo::SlruParts parts;
  if (context.view.bytes.size() > kWholeSlruRecordBytesMax) {
    HELIUM_ASSIGN(parts, redo::SlruParts::of(context.record, pg_version_));
  }
  size_t new_pages = 0;
  const auto put = [&](const redo::SlruEffect& effect) -> Status {
    if (effect.segment.kind == pg::SlruKind::kCommitTs && !control_.track_commit_timestamp()) return {};
    HELIUM_ASSIGN(const bool is_new, slru_sizes_.extend_to_include(effect.segment, effect.page_in_segment, writer_));
    if (is_new && ++new_pages > kNewSlruPagesMax)
      return fail(ErrorCode::kCorrupt, "the record changes too many SLRU pages that do not exist");
    const Key key = Key::slru_block(effect.segment, effect.page_in_segment);
    if (std::optional<Bytes> part = parts.part_for(effect))
      writer_.put_record_part(key, is_new, std::move(*part));
    else
      writer_.put_record(key, is_new || effect.will_init);
    return {};
  };
  Status status;
  HELIUM_TRY(redo::for_each_slru_effect(context.record, pg_version_, [&](const redo::SlruEffect& effect) {
    if (status) status = put(effect);
  }));
  return status;
}

Status Ingest::truncate_slru(const RecordContext& context, pg::SlruKind kind) {
  if (!is_shard_zero()) return {};
  HELIUM_ASSIGN(const redo::SlruTruncate truncate, redo::parse_slru_truncate(context.record, pg_version_));
  HELIUM_ASSIGN(const auto segments, reader_.list_slru(kind, context.view.end_lsn));
  for (const PageReader::SlruSegmentSize& fork : segments)
    if (redo::slru_segment_is_before(fork.segment, truncate.cutoff_page, pg_version_))
      slru_sizes_.drop(fork.segment, writer_);
  return {};
}

Status Ingest::on_clog(const RecordContext& context) {
  return context.record.op() == redo::kSlruTruncate ? truncate_slru(context, pg::SlruKind::kClog) : Status();
}

Status Ingest::on_commit_ts(const RecordContext& context) {
  return context.record.op() == redo::kSlruTruncate ? truncate_slru(context, pg::SlruKind::kCommitTs) : Status();
}

Status Ingest::on_multixact(const RecordContext& context) {
  if (!is_shard_zero()) return {};
  if (context.record.op() != redo::kMultixactTruncateId) return {};
  HELIUM_ASSIGN(const redo::MultixactTruncate truncate, redo::parse_multixact_truncate(context.record, pg_version_));
  for (const pg::SlruKind kind : {pg::SlruKind::kMultixactMembers, pg::SlruKind::kMultixactOffsets}) {
    HELIUM_ASSIGN(const auto segments, reader_.list_slru(kind, context.view.end_lsn));
    for (const PageReader::SlruSegmentSize& fork : segments)
      if (redo::multixact_segment_is_truncated(truncate, fork.segment, pg_version_))
        slru_sizes_.drop(fork.segment, writer_);
  }
  return {};
}

// Turning track_commit_timestamp on creates the page of the next xid. No other record creates that page.
Status Ingest::start_commit_ts() {
  counters_.start_commit_ts();
  if (!is_shard_zero()) return {};
  const uint32_t page = static_cast<uint32_t>(counters_.checkpoint().next_full_xid) / kCommitTsPerPage;
  const pg::SlruSegment segment{pg::SlruKind::kCommitTs, page / pg::kSlruSegPages};
  HELIUM_ASSIGN(const bool is_new, slru_sizes_.extend_to_include(segment, page % pg::kSlruSegPages, writer_));
  if (is_new) writer_.put_zero_page(Key::slru_block(segment, page % pg::kSlruSegPages));
  return {};
}

// Turning track_commit_timestamp off deletes all commit timestamp segments.
Status Ingest::stop_commit_ts() {
  counters_.stop_commit_ts();
  if (!is_shard_zero()) return {};
  HELIUM_ASSIGN(const auto segments, reader_.list_slru(pg::SlruKind::kCommitTs, Lsn::max()));
  for (const PageReader::SlruSegmentSize& fork : segments) slru_sizes_.drop(fork.segment, writer_);
  return {};
}

}  // namespace helium::pageserver
