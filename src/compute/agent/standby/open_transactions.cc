#include "compute/agent/standby/open_transactions.h"

#include <fmt/format.h>

#include <algorithm>
#include <unordered_map>

#include "common/pg/constants.h"
#include "common/redo/xact_record.h"

namespace helium::agent {
namespace {

constexpr uint32_t kXidsPerSubtransSegment = 32 * 2048;

// Reads the AccessExclusiveLocks on relations from the resource manager records that end a two-phase state.
// Precondition: parse_xact_prepare() has accepted the state.
Result<std::vector<OpenTransactions::Lock>> locks_of_prepared(const redo::XactPrepare& prepare, int pg_version) {
  constexpr uint8_t kEndRecord = 0, kLockRecord = 1, kRelationLockTag = 0;
  constexpr uint32_t kAccessExclusive = 8;
  const auto aligned = [](uint64_t size) { return (size + 7) & ~uint64_t{7}; };

  // The two-phase header holds the lengths of the arrays that follow it: subtransaction ids, relations to drop on
  // commit and on abort, statistics to drop on commit and on abort (since PostgreSQL 15), and invalidation messages.
  // `element_sizes` holds the bytes per element of each array.
  const size_t statistics_size = pg_version >= 18 ? 16 : 12;
  const std::vector<size_t> element_sizes = pg_version >= 15
                                                ? std::vector<size_t>{4, 12, 12, statistics_size, statistics_size, 16}
                                                : std::vector<size_t>{4, 12, 12, 16};
  ByteReader header(prepare.state.subspan(28));
  uint64_t records_at = pg_version >= 15 ? 72 : 64;
  for (const size_t size : element_sizes) records_at += aligned(uint64_t{header.u32()} * size);
  header.u16();                         // initfileinval
  records_at += aligned(header.u16());  // gidlen

  std::vector<OpenTransactions::Lock> locks;
  ByteReader in(prepare.state);
  in.raw(records_at);
  while (true) {
    const uint32_t length = in.u32();
    const auto kind = static_cast<uint8_t>(in.u32());
    ByteReader data(in.raw(aligned(length)));
    if (in.failed()) {
      return fail(ErrorCode::kCorrupt, fmt::format("the state of prepared transaction {} is too short", prepare.xid));
    }
    if (kind == kEndRecord) return locks;
    if (kind != kLockRecord) continue;
    const uint32_t database = data.u32(), relation = data.u32();
    data.raw(6);  // Skip locktag_field3 and locktag_field4.
    const uint8_t tag_type = data.u8();
    data.u8();  // the lock method
    if (data.u32() != kAccessExclusive || tag_type != kRelationLockTag) continue;
    locks.push_back({prepare.xid, database, relation});
  }
}

// Adds the descendants of the open transactions. pg_subtrans names each subtransaction's direct parent, which is older.
void add_from_subtrans(OpenTransactions& open, const SubtransReader& read_subtrans) {
  std::unordered_map<uint32_t, uint32_t> top_of;
  uint32_t xid = open.next_xid;
  for (const auto& [top, subxids] : open.subxids) {
    top_of[top] = top;
    if (xid_precedes(top, xid)) xid = top;
  }
  while (xid != open.next_xid) {
    const uint32_t segment = xid / kXidsPerSubtransSegment;
    const Bytes parents = read_subtrans(segment);
    for (; xid != open.next_xid && xid / kXidsPerSubtransSegment == segment; ++xid) {
      const size_t offset = size_t{xid % kXidsPerSubtransSegment} * sizeof(uint32_t);
      if (offset + sizeof(uint32_t) > parents.size()) continue;
      const auto parent = top_of.find(load<uint32_t>(&parents[offset]));
      if (parent == top_of.end()) continue;
      const uint32_t top = parent->second;
      if (top_of.emplace(xid, top).second) open.subxids[top].push_back(xid);
    }
  }
}

}  // namespace

Status OpenTransactions::check_commit(const pg::DecodedRecord& record, int pg_version) const {
  if (!redo::is_xact_end(record)) return {};
  HELIUM_ASSIGN(const redo::XactEnd end, redo::parse_xact_end(record, pg_version));
  const auto known = subxids.find(end.xid);
  if (!end.commit || known == subxids.end()) return {};
  for (const uint32_t subxid : end.subxids) {
    if (!xid_precedes(subxid, next_xid) || std::ranges::binary_search(known->second, subxid)) continue;
    return fail(ErrorCode::kInvalid, fmt::format("transaction {} commits subtransaction {}, which was unknown when the "
                                                 "standby started",
                                                 end.xid, subxid));
  }
  return {};
}

Status OpenTransactionScan::observe(const pg::DecodedRecord& record) {
  if (record.toplevel_xid) subxids_[*record.toplevel_xid].push_back(record.xid);
  if (record.rmgr == static_cast<uint8_t>(pg::Rmgr::kStandby) && record.op() == redo::kStandbyRunningXacts) {
    HELIUM_ASSIGN(snapshots_.emplace_back(), redo::parse_running_xacts(record));
  }
  if (record.rmgr != static_cast<uint8_t>(pg::Rmgr::kXact)) return {};
  if (redo::is_xact_end(record)) {
    HELIUM_ASSIGN(const redo::XactEnd end, redo::parse_xact_end(record, pg_version_));
    subxids_.erase(end.xid);
    for (redo::RunningXacts& snapshot : snapshots_) std::erase(snapshot.xids, end.xid);
  } else if (redo::xact_op(record.info) == redo::kXactAssignment) {
    HELIUM_ASSIGN(const redo::XactAssignment assignment, redo::parse_xact_assignment(record));
    std::ranges::copy(assignment.subxids, std::back_inserter(subxids_[assignment.top_xid]));
  } else if (redo::xact_op(record.info) == redo::kXactPrepare) {
    HELIUM_ASSIGN(const redo::XactPrepare prepare, redo::parse_xact_prepare(record, pg_version_));
    std::ranges::copy(prepare.subxids, std::back_inserter(subxids_[prepare.xid]));
  }
  return {};
}

Status OpenTransactionScan::add_prepared(ByteView state) {
  pg::DecodedRecord record;  // the file holds the main data of the PREPARE record
  record.rmgr = static_cast<uint8_t>(pg::Rmgr::kXact);
  record.info = redo::kXactPrepare;
  record.main_data = state;
  HELIUM_ASSIGN(const redo::XactPrepare prepare, redo::parse_xact_prepare(record, pg_version_));
  HELIUM_ASSIGN(const auto locks, locks_of_prepared(prepare, pg_version_));
  prepared_xids_.push_back(prepare.xid);
  std::ranges::copy(locks, std::back_inserter(prepared_locks_));
  return observe(record);
}

std::optional<OpenTransactions> OpenTransactionScan::finish(const pg::Checkpoint& checkpoint,
                                                            const SubtransReader& read_subtrans) const {
  OpenTransactions open;
  open.next_xid = static_cast<uint32_t>(checkpoint.next_full_xid);
  if (const bool is_shutdown = checkpoint.oldest_active_xid == 0; is_shutdown) {
    if (prepared_locks_.empty()) return std::nullopt;
    for (const uint32_t xid : prepared_xids_) open.subxids[xid];
    open.locks = prepared_locks_;
  } else {
    if (!std::ranges::all_of(snapshots_, &redo::RunningXacts::subxid_overflow)) return std::nullopt;
    // Use the first RUNNING_XACTS record whose next xid is at least the checkpoint's next xid. PostgreSQL logs such a
    // record during the checkpoint. An earlier record may lack transactions that began before the checkpoint.
    const auto snapshot = std::ranges::find_if(
        snapshots_, [&](const redo::RunningXacts& each) { return !xid_precedes(each.next_xid, open.next_xid); });
    if (snapshot == snapshots_.end()) return std::nullopt;
    for (const uint32_t xid : snapshot->xids) {
      if (xid_precedes(xid, open.next_xid)) open.subxids[xid];
    }
    add_from_subtrans(open, read_subtrans);
  }
  for (auto& [top, subxids] : open.subxids) {
    if (const auto logged = subxids_.find(top); logged != subxids_.end()) {
      std::ranges::copy_if(logged->second, std::back_inserter(subxids),
                           [&](uint32_t subxid) { return xid_precedes(subxid, open.next_xid); });
    }
    std::ranges::sort(subxids);
    subxids.erase(std::unique(subxids.begin(), subxids.end()), subxids.end());
  }
  return open;
}

}  // namespace helium::agent
