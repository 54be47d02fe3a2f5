#include "common/redo/slru_parts.h"

#include <algorithm>

#include "common/base/check.h"
#include "common/pg/wal/wal_build.h"
#include "common/redo/slru_layout.h"
#include "common/redo/xact_record.h"

namespace helium::redo {

Result<SlruParts> SlruParts::of(const pg::DecodedRecord& record, int pg_version) {
  SlruParts parts;
  if (is_xact_end(record)) {
    HELIUM_ASSIGN(XactEnd end, parse_xact_end(record, pg_version));
    parts.xids_ = std::move(end.subxids);
    parts.xids_.push_back(end.xid);
    std::ranges::sort(parts.xids_);
    parts.xids_.erase(std::unique(parts.xids_.begin(), parts.xids_.end()), parts.xids_.end());
    parts.is_commit_ = end.commit;
    parts.commit_time_ = end.commit_ts_time();
    parts.origin_id_ = record.origin_id;
  } else if (record.rmgr == static_cast<uint8_t>(pg::Rmgr::kMultixact) && record.op() == kMultixactCreateId) {
    HELIUM_ASSIGN(parts.multixact_, parse_multixact_create(record, pg_version));
  }
  return parts;
}

std::optional<Bytes> SlruParts::part_for(const SlruEffect& page) const {
  const uint64_t number = uint64_t{page.segment.segno} * pg::kSlruSegPages + page.page_in_segment;
  if (!xids_.empty())
    return transactions_on(number, page.segment.kind == pg::SlruKind::kClog ? kClogXidsPerPage : kCommitTsPerPage);
  if (!multixact_.members.empty() && page.segment.kind == pg::SlruKind::kMultixactMembers) return members_on(number);
  return std::nullopt;
}

// The page's first xid becomes the record's own, and the others become its subtransactions.
Bytes SlruParts::transactions_on(uint64_t page_number, uint32_t xids_per_page) const {
  constexpr uint8_t kInfoFollows = 0x80;  // XLOG_XACT_HAS_INFO
  constexpr uint32_t kOnlySubxacts = 2;   // XACT_XINFO_HAS_SUBXACTS
  const auto first = std::lower_bound(xids_.begin(), xids_.end(), page_number * xids_per_page);
  const auto end = std::lower_bound(first, xids_.end(), (page_number + 1) * xids_per_page);
  CHECK(first != end);
  ByteWriter data;
  data.u64(static_cast<uint64_t>(commit_time_));
  data.u32(kOnlySubxacts);
  data.u32(static_cast<uint32_t>(end - first - 1));
  std::for_each(first + 1, end, [&](uint32_t xid) { data.u32(xid); });
  return pg::build_record(static_cast<uint8_t>(pg::Rmgr::kXact), (is_commit_ ? kXactCommit : kXactAbort) | kInfoFollows,
                          *first, Lsn(), data.view(), origin_id_);
}

Bytes SlruParts::members_on(uint64_t page_number) const {
  const auto is_on_page = [&](size_t index) {
    return multixact_.member_offset(index) / kMembersPerPage == page_number;
  };
  // The conversion to 32 bits also gives the right index for a page after the wraparound of offsets.
  const size_t first = is_on_page(0) ? 0 : static_cast<uint32_t>(page_number * kMembersPerPage - multixact_.offset);
  size_t end = first;
  while (end < multixact_.members.size() && is_on_page(end)) ++end;
  CHECK(first != end);
  ByteWriter data;
  data.u32(multixact_.mid);
  if (multixact_.offsets_wrap) {
    data.u32(static_cast<uint32_t>(multixact_.member_offset(first)));
  } else {
    data.u32(0);  // padding
    data.u64(multixact_.member_offset(first));
  }
  data.u32(static_cast<uint32_t>(end - first));
  for (size_t i = first; i < end; ++i) {
    data.u32(multixact_.members[i].xid);
    data.u32(multixact_.members[i].status);
  }
  return pg::build_record(static_cast<uint8_t>(pg::Rmgr::kMultixact), kMultixactCreateId, 0, Lsn(), data.view());
}

}  // namespace helium::redo
