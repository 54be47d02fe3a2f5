#include "pageserver/wal/wal_expiry.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "pageserver/format.h"
#include "common/pg/files/slot_file.h"
#include "common/pg/wal/wal_position.h"
#include "common/pg/wal/wal_segment.h"
#include "common/object_store/wal_folder.h"

namespace helium::pageserver {
namespace {

Status lower_to_slot(const Timeline& timeline, Lsn compute_start_lsn, ByteView stored, WalNeed& need) {
  HELIUM_ASSIGN(const AuxFileValue file, decode_aux_file(stored));
  if (file.local_lsn <= timeline.birth_lsn()) return {};
  if (file.path == pg::kArchivePositionFile)
    if (const Lsn lsn = ByteReader(file.content).lsn(); lsn < need.from_lsn) need = {lsn, "archiver"};
  if (pg::auxiliary_kind(file.path) != pg::AuxiliaryKind::kSlot) return {};
  const Result<pg::SlotFile> slot = pg::decode_slot_file(file.content);
  if (!slot) return fail(Error(slot.error()).context(fmt::format("keep all WAL of timeline {}: could not decode '{}'", timeline.id().timeline, file.path)));
  // A slot that is still being created becomes persistent later, unless its compute stops first.
  const bool lives = slot->persistent || file.local_lsn > compute_start_lsn;
  if (lives && slot->restart_lsn.is_valid() && slot->restart_lsn < need.from_lsn) need = {slot->restart_lsn, "slot " + slot->name};
  return {};
}

// Returns the oldest WAL that the retention period, or a slot or the archiver as of `at`, needs.
Result<WalNeed> need_of_users(const Timeline& timeline, Lsn cutoff_lsn, Lsn at) {
  const TermHistory history = cut_history(timeline.term_history(), at);
  const std::optional<std::string> standby = timeline.standby_at_cutoff();
  WalNeed need{cutoff_lsn, standby ? "standby " + *standby : "window"};
  Status read;
  const auto visit = [&](const layer::Key&, const layer::Version& version) {
    read = lower_to_slot(timeline, log_term_at(history, at) == 0 ? Lsn() : history.back().lsn, version.bytes.view(), need);
    return read.has_value();
  };
  HELIUM_TRY(timeline.store()->reader().scan_latest(layer::KeyRange::all_of(layer::KeyKind::kAuxFile), at, visit));
  HELIUM_TRY(read);
  return need;
}

// Returns the boundary before the segment's first record, if that record lies entirely in the segment.
std::optional<Lsn> first_record_boundary(ByteView segment, Lsn start) {
  const Result<Lsn> first = pg::find_first_record(segment, start);
  if (!first) return std::nullopt;
  pg::WalStreamDecoder decoder(*first);
  decoder.feed(segment.subspan(*first - start));
  const auto record = decoder.next();
  return record && *record ? std::optional(pg::as_record_end(*first)) : std::nullopt;
}

// Returns a record boundary in the last stored segment up to `segno` in which a log can begin. Returns an invalid LSN
// if no segment is stored before that one.
Result<Lsn> find_horizon(ObjectStore& store, const WalFolder& folder, const std::set<uint64_t>& stored, uint64_t segno) {
  for (auto kept = stored.upper_bound(segno); kept != stored.begin() && --kept != stored.begin();) {
    HELIUM_ASSIGN(const Bytes segment, store.get(folder.segment_key(*kept)));
    if (const auto boundary = first_record_boundary(segment, pg::wal_segment_start(*kept))) return *boundary;
  }
  return Lsn();
}

// Removes WAL before segment `segno`. Returns false if more can be removed later, once safekeepers have offloaded more
// WAL or sent their term history, or once layers are uploaded.
Result<bool> expire_before(const Timeline& timeline, layer::RemoteTenant& remote, uint64_t segno) {
  const WalFolder folder(*remote.store(), timeline.id());
  const TermHistory history = timeline.term_history();
  if (history.empty()) return false;
  // The most layer bytes whose upload is worth waiting for. The wait delays the maintenance of all other tenants.
  constexpr uint64_t kBacklogWaitedFor = 512 << 20;
  if (timeline.store()->stats().unstored_bytes > kBacklogWaitedFor) return false;
  HELIUM_ASSIGN(const WalFolder::Content content, folder.list());
  HELIUM_ASSIGN(const Lsn lsn, find_horizon(*remote.store(), folder, content.segments, segno));
  if (lsn.is_valid()) {
    const WalHorizon horizon{lsn, witness_term(history, lsn)};
    HELIUM_TRY(timeline.store()->remote().upload());
    if (timeline.store()->remote().remote_consistent_lsn() < horizon.kept_from_lsn()) return false;
    // Confirm the claim before the put, so that a former owner writes nothing. Confirm it again after the put, so that
    // a successor has seen the horizon before any WAL is removed.
    HELIUM_TRY(remote.confirm());
    HELIUM_TRY(folder.put_horizon(horizon));
    HELIUM_TRY(remote.confirm());
    HELIUM_TRY(folder.remove_before(horizon, content));
    log::info("WAL expired", {{"timeline", to_string(timeline.id())}, {"kept_from_lsn", horizon.kept_from_lsn()}});
  }
  return content.segments.lower_bound(segno) != content.segments.end();
}

}  // namespace

Result<WalNeed> oldest_wal_need(const Timeline& timeline) {
  const Lsn window_lsn = std::max(timeline.oldest_lsn(), timeline.start_lsn());
  if (timeline.is_archived()) return WalNeed{window_lsn, "archive"};
  HELIUM_ASSIGN(const WalNeed need, need_of_users(timeline, window_lsn, timeline.last_record_lsn()));
  const Lsn uploaded_lsn = std::max(timeline.store()->remote().uploaded_lsn(), timeline.start_lsn());
  return uploaded_lsn < need.from_lsn ? WalNeed{uploaded_lsn, "upload"} : need;
}

Status check_nothing_expired(ObjectStore& store, const Timeline& timeline) {
  HELIUM_ASSIGN(const WalHorizon horizon, WalFolder(store, timeline.id()).horizon());
  if (!horizon.lsn.is_valid()) return {};
  return fail(ErrorCode::kLsnTooOld,
              fmt::format("cannot rebuild timeline {}: its WAL before {} has expired with the retention period",
                          timeline.id().timeline, horizon.kept_from_lsn()),
              "Nothing was changed. Restore the branch to a time before the damage, or dump the data that can still "
              "be read.");
}

Status WalExpiry::expire(const Timeline& timeline, layer::RemoteTenant& remote) {
  const uint64_t first_segno = pg::wal_segment_number(timeline.start_lsn());
  Settled now{timeline.store()->index()->retention.cutoff_lsn, timeline.last_record_lsn()};
  if (pg::wal_segment_number(now.cutoff_lsn) <= first_segno) return {};
  if (timeline.is_closed() || timeline.is_archived() || !timeline.inherits_all()) return {};
  const MutexLock lock(mutex_);
  Settled& before = settled_[timeline.id().timeline];
  if (before.cutoff_lsn == now.cutoff_lsn && before.last_record_lsn == now.last_record_lsn) return {};
  HELIUM_ASSIGN(const WalNeed need, need_of_users(timeline, now.cutoff_lsn, now.last_record_lsn));
  // Keep at least one segment that is fully ingested, because a new slot's file is logged shortly after its
  // restart_lsn.
  now.first_kept_segno = std::min(pg::wal_segment_number(need.from_lsn), pg::wal_segment_number(now.last_record_lsn) - 1);
  if (now.first_kept_segno > std::max(first_segno, before.first_kept_segno)) {
    HELIUM_ASSIGN(const bool is_all, expire_before(timeline, remote, now.first_kept_segno));
    if (!is_all) return {};
  }
  before = now;
  return {};
}

void WalExpiry::forget(const TimelineId& id) {
  const MutexLock lock(mutex_);
  settled_.erase(id);
}

}  // namespace helium::pageserver
