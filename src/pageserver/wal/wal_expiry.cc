#include "pageserver/wal/wal_expiry.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "pageserver/format.h"
#include "common/pg/files/slot_file.h"
#include "common/pg/wal/wal_position.h"
#include "common/pg/wal/wal_segment.h"
#include "common/object_store/wal_dir.h"
#include "common/object_store/stored_segment.h"

namespace helium::pageserver {
namespace {

Status apply_slot_requirement(const Timeline& timeline, Lsn compute_start_lsn, ByteView stored,
                              WalRequirement& requirement) {
  HELIUM_ASSIGN(const AuxFileValue file, decode_aux_file(stored));
  if (file.local_lsn <= timeline.branch_point_lsn()) return {};
  if (file.path == pg::kArchivePositionFile)
    if (const Lsn lsn = ByteReader(file.content).lsn(); lsn < requirement.from_lsn) requirement = {lsn, "archiver"};
  if (pg::auxiliary_kind(file.path) != pg::AuxiliaryKind::kSlot) return {};
  const Result<pg::SlotFile> slot = pg::decode_slot_file(file.content);
  if (!slot)
    return fail(Error(slot.error())
                    .context(fmt::format("keep all WAL of timeline {}: could not decode '{}'", timeline.id().timeline,
                                         file.path)));
  // A slot that is not persistent counts only if it was logged since the current compute started. It may then still be
  // in creation and become persistent later. A non-persistent slot of an earlier compute is gone.
  const bool is_live = slot->persistent || file.local_lsn > compute_start_lsn;
  if (is_live && slot->restart_lsn.is_valid() && slot->restart_lsn < requirement.from_lsn)
    requirement = {slot->restart_lsn, "slot " + slot->name};
  return {};
}

// Returns the oldest LSN whose WAL is still needed, and what needs it. That is `cutoff_lsn`, the start of the retained
// history, unless a replication slot or the archiver needs older WAL according to its state at LSN `at`.
Result<WalRequirement> requirement_of_consumers(const Timeline& timeline, Lsn cutoff_lsn, Lsn at) {
  const TermHistory history = cut_history(timeline.term_history(), at);
  const std::optional<std::string> standby = timeline.standby_at_cutoff();
  WalRequirement requirement{cutoff_lsn, standby ? "standby " + *standby : "window"};
  Status read;
  const auto visit = [&](const layer::Key&, const layer::Version& version) {
    read = apply_slot_requirement(timeline, log_term_at(history, at) == 0 ? Lsn() : history.back().lsn,
                                  version.bytes.view(), requirement);
    return read.has_value();
  };
  HELIUM_TRY(timeline.store()->reader().scan_latest(layer::KeyRange::all_of(layer::KeyKind::kAuxFile), at, visit));
  HELIUM_TRY(read);
  return requirement;
}

// Returns the LSN at which the first record that begins in this WAL segment starts, expressed as the end of the
// previous record. `start` is the segment's first LSN. Returns nothing unless that record also ends in the segment.
std::optional<Lsn> first_record_boundary(ByteView segment, Lsn start) {
  const Result<Lsn> first = pg::find_first_record(segment, start);
  if (!first) return std::nullopt;
  pg::WalStreamDecoder decoder(*first);
  decoder.feed(segment.subspan(*first - start));
  const auto record = decoder.next();
  return record && *record ? std::optional(pg::as_record_end(*first)) : std::nullopt;
}

// Returns the LSN from which WAL will be retained. It is the first record boundary of the latest stored segment, up to
// `segno`, in which a whole record begins and ends. Returns an invalid LSN if no older segment is stored, so that there
// is nothing to remove.
Result<Lsn> find_horizon(ObjectStore& store, const WalDir& dir, const std::set<uint64_t>& stored, uint64_t segno) {
  for (auto candidate = stored.upper_bound(segno); candidate != stored.begin() && --candidate != stored.begin();) {
    HELIUM_ASSIGN(const Bytes object, store.get(dir.segment_key(*candidate)));
    const Result<Bytes> segment = decode_segment(*candidate, object);
    if (!segment) continue;  // A scrub reports the damage.
    if (const auto boundary = first_record_boundary(*segment, pg::wal_segment_start(*candidate))) return *boundary;
  }
  return Lsn();
}

// Removes WAL before segment `segno`. Returns false if more can be removed later, once safekeepers have offloaded more
// WAL or sent their term history, or once layers are uploaded.
Result<bool> expire_before(const Timeline& timeline, layer::RemoteTenant& remote, uint64_t segno) {
  const WalDir dir(*remote.store(), timeline.id());
  const TermHistory history = timeline.term_history();
  if (history.empty()) return false;
  // The most layer bytes whose upload is worth waiting for. The wait delays the maintenance of all other tenants.
  constexpr uint64_t kMaxUploadBacklogBytes = 512 << 20;
  if (timeline.store()->stats().not_uploaded_bytes > kMaxUploadBacklogBytes) return false;
  HELIUM_ASSIGN(const WalDir::Content content, dir.list_through(segno));
  HELIUM_ASSIGN(const Lsn lsn, find_horizon(*remote.store(), dir, content.segments, segno));
  if (lsn.is_valid()) {
    const WalHorizon horizon{lsn, witness_term(history, lsn)};
    HELIUM_TRY(timeline.store()->remote().upload());
    if (timeline.remote_consistent_lsn() < horizon.retained_from_lsn()) return false;
    // Confirm ownership of the tenant before writing the horizon, so that a former owner writes nothing. Confirm it
    // again afterwards, so that WAL is removed only if any later owner is certain to see the horizon.
    HELIUM_TRY(remote.confirm_ownership());
    HELIUM_TRY(dir.put_horizon(horizon));
    HELIUM_TRY(remote.confirm_ownership());
    HELIUM_TRY(dir.remove_before(horizon, content));
    log::info("WAL expired", {{"timeline", to_string(timeline.id())}, {"kept_from_lsn", horizon.retained_from_lsn()}});
  }
  return content.segments.lower_bound(segno) != content.segments.end();
}

}  // namespace

Result<WalRequirement> oldest_required_wal(const Timeline& timeline) {
  const Lsn retention_start_lsn = std::max(timeline.oldest_lsn(), timeline.start_lsn());
  if (timeline.is_archived()) return WalRequirement{retention_start_lsn, "archive"};
  HELIUM_ASSIGN(const WalRequirement requirement,
                requirement_of_consumers(timeline, retention_start_lsn, timeline.last_record_lsn()));
  const Lsn uploaded_lsn =
      std::max(std::min(timeline.store()->remote().uploaded_lsn(), timeline.other_shards_lsn()), timeline.start_lsn());
  return uploaded_lsn < requirement.from_lsn ? WalRequirement{uploaded_lsn, "upload"} : requirement;
}

Status check_nothing_expired(ObjectStore& store, const Timeline& timeline) {
  HELIUM_ASSIGN(const WalHorizon horizon, WalDir(store, timeline.id()).horizon());
  if (!horizon.lsn.is_valid()) return {};
  return fail(ErrorCode::kLsnTooOld,
              fmt::format("cannot rebuild timeline {}: its WAL before {} has expired with the retention period",
                          timeline.id().timeline, horizon.retained_from_lsn()),
              "Nothing was changed. Restore the branch to a time before the damage, or dump the data that can still "
              "be read.");
}

Status WalExpiry::expire(const Timeline& timeline, layer::RemoteTenant& remote) {
  const uint64_t first_segno = pg::wal_segment_number(timeline.start_lsn());
  CheckedState current{timeline.store()->index()->retention.cutoff_lsn, timeline.last_record_lsn()};
  if (pg::wal_segment_number(current.cutoff_lsn) <= first_segno) return {};
  if (timeline.is_closed() || timeline.is_archived() || !timeline.has_inherited_data()) return {};
  const MutexLock lock(mutex_);
  CheckedState& before = checked_[timeline.id().timeline];
  if (before.cutoff_lsn == current.cutoff_lsn && before.last_record_lsn == current.last_record_lsn) return {};
  HELIUM_ASSIGN(const WalRequirement requirement,
                requirement_of_consumers(timeline, current.cutoff_lsn, current.last_record_lsn));
  // Keep at least one segment that is fully ingested. The compute logs a new slot's file shortly after the slot's
  // restart_lsn, so a slot that is not known here yet may need that segment.
  current.first_retained_segno =
      std::min(pg::wal_segment_number(requirement.from_lsn), pg::wal_segment_number(current.last_record_lsn) - 1);
  if (current.first_retained_segno > std::max(first_segno, before.first_retained_segno)) {
    HELIUM_ASSIGN(const bool is_complete, expire_before(timeline, remote, current.first_retained_segno));
    if (!is_complete) return {};
  }
  before = current;
  return {};
}

void WalExpiry::invalidate(const TimelineId& id) {
  const MutexLock lock(mutex_);
  checked_.erase(id);
}

}  // namespace helium::pageserver
