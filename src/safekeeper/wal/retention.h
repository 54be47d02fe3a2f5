// Decides which WAL is uploaded to the object store, by which member, and which WAL is removed from the local disk. The
// functions do no I/O.
//
// Three rules prevent data loss:
//   1. Only finished, fully committed segments are offloaded, because no term will ever rewrite them.
//   2. Only WAL that is in the store is removed locally. WAL that this member needs to restart by itself always stays:
//      the segment in which recovery begins, and everything after commit_lsn.
//   3. Without a store, nothing is removed.
//
// Everything else here is an optimization: a bounded amount of WAL that is likely to be read soon stays on disk.
// Positions are LSNs of one timeline at one member. Times are passed as ages, so no clock is needed.
// docs/internals/offload.md explains why this is safe.

#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "common/base/ids.h"
#include "common/base/lsn.h"

namespace helium::safekeeper {

using Age = std::chrono::milliseconds;

// -- offload ----------------------------------------------------------------------------------------------------------

// Returns the next segment to upload, which is the first one after backup_lsn, if it is fully committed. backup_lsn is
// a segment start, or zero if nothing was uploaded yet. start_lsn is the timeline's first LSN.
std::optional<uint64_t> segment_to_offload(Lsn start_lsn, Lsn backup_lsn, Lsn commit_lsn);

// Returns the position where uploads begin, which is the start of the segment that contains start_lsn.
Lsn backup_start(Lsn start_lsn);

// estimate_peer_commit_lsn() estimates a peer's current commit_lsn. `reported` is the value in the peer's last report,
// which arrived `report_age` ago, when our commit_lsn was `own_at_report`. The peer is assumed to have advanced as much
// as we did since then. Reports come only once per second, so without this every member would consider the others
// lagging during a bulk load. A report older than kMaxFreshReportAge is not extrapolated, because that peer has left
// the timeline or cannot open it.
inline constexpr Age kMaxFreshReportAge{3000};
Lsn estimate_peer_commit_lsn(Lsn reported, Age report_age, Lsn own_at_report, Lsn own_now);

// What this safekeeper knows about one member, possibly itself, when it decides who uploads the timeline's WAL.
struct UploaderCandidate {
  uint64_t safekeeper_id = 0;
  Lsn commit_lsn;
  Age silent_for{0};  // Time since its last message.
};

// A member that has sent no message for longer than this is not chosen as the uploader.
inline constexpr Age kPeerSilenceTimeout{10'000};
// If the uploader makes no progress for this long, the next member in the ranking also uploads.
inline constexpr Age kUploaderStallTimeout{20'000};
// A member whose commit_lsn lags by more bytes than this is not chosen as the uploader.
inline constexpr uint64_t kUploaderMaxLag = 64ull * 1024 * 1024;

// Returns true if the safekeeper `self` should upload the timeline's finished WAL segments now. Members with the same
// information choose the same uploader, and the choice varies by timeline. If the uploader is silent, lags the others,
// or makes no progress, the next member in the ranking also uploads. Duplicate uploads are harmless. `stuck_for` is the
// time since backup_lsn last advanced or there was last nothing to upload.
bool should_offload(uint64_t self, std::span<const UploaderCandidate> members, const TimelineId& timeline,
                    Age stuck_for);

// Returns how many of `peers` precede the safekeeper `self` in the timeline's ranking of uploaders.
size_t uploader_rank(uint64_t self, std::span<const UploaderCandidate> peers, const TimelineId& timeline);

// -- local disk -------------------------------------------------------------------------------------------------------

struct TrimInputs {
  Lsn local_start_lsn;  // Start of the first segment on disk.
  Lsn backup_lsn;
  Lsn commit_lsn;
  Lsn verify_lsn;  // Where recovery begins, according to the control file on disk.
  // LSNs from which WAL may be read soon: those of connected pageservers and replicas, of lagging members, and the LSN
  // from which the pageserver would resume after a crash.
  std::vector<Lsn> needed_lsns;
  uint64_t keep_bytes = 0;  // At most this much WAL is kept for needed_lsns.
};

// Returns the LSN before which local WAL may be removed. It is a segment start, but never below local_start_lsn.
Lsn trim_to(const TrimInputs& wal);

// -- idle timelines ---------------------------------------------------------------------------------------------------

enum class IdleAction {
  kNone,
  kUnload,  // Free the memory, but keep the WAL on disk.
  kEvict,   // Free the memory and remove the local WAL.
};

struct IdleInputs {
  bool has_store = false;
  bool is_open = false;  // WAL files are open for writing.
  bool is_evicted = false;
  bool has_writers = false;  // A proposer is connected, or a catch-up is running.
  bool has_readers = false;  // A feed has WAL to send.
  Age idle_for{0};           // Time since the last write, vote or read of WAL.
  Age idle_timeout{0};
  Lsn start_lsn;  // The timeline's first LSN.
  Lsn backup_lsn;
  Lsn flush_lsn;
};
// Decides whether a timeline is unloaded or evicted now.
IdleAction idle_action(const IdleInputs& inputs);

}  // namespace helium::safekeeper
