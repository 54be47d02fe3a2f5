#include "safekeeper/wal/retention.h"

#include <algorithm>
#include <cstring>

#include "common/base/bytes.h"
#include "common/pg/constants.h"

namespace helium::safekeeper {
namespace {

Lsn segment_floor(Lsn lsn) { return pg::wal_segment_start(pg::wal_segment_number(lsn)); }

// Hashes both ids, which ranks the members differently for each timeline (highest random weight hashing).
uint64_t uploader_weight(uint64_t safekeeper_id, const TimelineId& timeline) {
  uint64_t mixed = load<uint64_t>(timeline.bytes.data()) ^ (safekeeper_id * 0x9E3779B97F4A7C15ull);
  for (int i = 0; i < 2; ++i) {
    mixed = (mixed ^ (mixed >> 31)) * 0xBF58476D1CE4E5B9ull;
    mixed ^= mixed >> 29;
  }
  return mixed;
}

}  // namespace

Lsn backup_start(Lsn start_lsn) { return segment_floor(start_lsn); }

std::optional<uint64_t> segment_to_offload(Lsn start_lsn, Lsn backup_lsn, Lsn commit_lsn) {
  const uint64_t segno = pg::wal_segment_number(std::max(backup_lsn, backup_start(start_lsn)));
  if (pg::wal_segment_start(segno + 1) > commit_lsn) return std::nullopt;
  return segno;
}

Lsn estimate_peer_commit_lsn(Lsn reported, Age report_age, Lsn own_at_report, Lsn own_now) {
  return report_age <= kMaxFreshReportAge && own_now > own_at_report ? reported + (own_now - own_at_report) : reported;
}

bool should_offload(uint64_t self, std::span<const UploaderCandidate> members, const TimelineId& timeline,
                    Age stuck_for) {
  Lsn newest;
  for (const UploaderCandidate& member : members) {
    if (member.silent_for <= kPeerSilenceTimeout) newest = std::max(newest, member.commit_lsn);
  }
  int rank = 0;  // Number of eligible members that rank before this one.
  bool is_self_eligible = false;
  for (const UploaderCandidate& member : members) {
    const bool is_eligible = member.safekeeper_id == self || (member.silent_for <= kPeerSilenceTimeout &&
                                                              newest - member.commit_lsn <= kUploaderMaxLag);
    if (!is_eligible) continue;
    if (member.safekeeper_id == self) {
      is_self_eligible = newest <= member.commit_lsn || newest - member.commit_lsn <= kUploaderMaxLag;
    } else if (uploader_weight(member.safekeeper_id, timeline) > uploader_weight(self, timeline)) {
      ++rank;
    }
  }
  if (!is_self_eligible) ++rank;  // A lagging member waits longer, but uploads if no other member does.
  return stuck_for >= rank * kUploaderStallTimeout;
}

size_t uploader_rank(uint64_t self, std::span<const UploaderCandidate> peers, const TimelineId& timeline) {
  return static_cast<size_t>(std::ranges::count_if(peers, [&](const UploaderCandidate& peer) {
    return uploader_weight(peer.safekeeper_id, timeline) > uploader_weight(self, timeline);
  }));
}

Lsn trim_to(const TrimInputs& wal) {
  // WAL from safe_limit on must stay, because it is not uploaded, not committed, or needed for recovery.
  const Lsn safe_limit = segment_floor(std::min({wal.backup_lsn, wal.commit_lsn, wal.verify_lsn}));
  // WAL that readers may need also stays, up to keep_bytes.
  Lsn oldest_needed = safe_limit;
  for (const Lsn lsn : wal.needed_lsns) oldest_needed = std::min(oldest_needed, segment_floor(lsn));
  const Lsn keep_limit =
      wal.commit_lsn.bytes() > wal.keep_bytes ? segment_floor(Lsn(wal.commit_lsn.bytes() - wal.keep_bytes)) : Lsn();
  return std::max(wal.local_start_lsn, std::min(safe_limit, std::max(oldest_needed, keep_limit)));
}

// A timeline that is in use, was used recently, or is already evicted stays as it is. Any other timeline is evicted
// (its local WAL is removed) if all its finished segments are in the object store. Otherwise it is only unloaded (its
// WAL files are closed), if it is still open.
IdleAction idle_action(const IdleInputs& inputs) {
  const bool in_use = inputs.has_writers || inputs.has_readers || inputs.idle_for < inputs.idle_timeout;
  if (in_use) return IdleAction::kNone;
  if (inputs.is_evicted) return IdleAction::kNone;
  const Lsn in_store = std::max(inputs.backup_lsn, backup_start(inputs.start_lsn));
  if (inputs.has_store && segment_floor(inputs.flush_lsn) <= in_store) return IdleAction::kEvict;
  return inputs.is_open ? IdleAction::kUnload : IdleAction::kNone;
}

}  // namespace helium::safekeeper
