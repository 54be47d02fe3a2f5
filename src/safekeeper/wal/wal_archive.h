// WalArchive accesses one timeline's finished WAL segments in the object store. WalBackup uploads unfinished segments.
//
// docs/formats/object_store.md defines the names and contents, and retention.h decides what is uploaded.
// Besides store errors, calls return kCorrupt if a finished segment already exists with other bytes.
// read() returns kLsnTooOld if the WAL is not in the store. All calls block and are thread safe.

#pragma once

#include <memory>
#include <optional>
#include <string>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/object_store/wal_dir.h"
#include "common/object_store/segment_verifier.h"
#include <atomic>
#include "common/base/threads/mutex.h"

namespace helium::safekeeper {

// Identifies a partial segment, which holds a safekeeper's last segment up to flush_lsn at the time of eviction.
struct PartialSegmentName {
  uint64_t segno = 0;
  uint64_t log_term = 0;
  Lsn flush_lsn;
  Lsn commit_lsn;
  uint32_t crc = 0;  // CRC-32C of the content.
  uint64_t safekeeper_id = 0;
  friend bool operator==(const PartialSegmentName&, const PartialSegmentName&) = default;
};
// Returns the name of the file.
std::string to_string(const PartialSegmentName& name);
Result<PartialSegmentName> parse_partial_name(std::string_view text);
// Returns true if the size and checksum of `content` match the name.
bool matches_name(const PartialSegmentName& name, ByteView content);
// An evicted timeline's partial segment is compressed, in a file whose name has this additional suffix.
inline constexpr const char* kCompressedPartialSuffix = ".zst";

// Checks that `wal`, which begins at `start`, holds valid records that end exactly at its end. `start` must be a record
// end or the start of a segment. Returns kCorrupt otherwise.
Status check_records(ByteView wal, Lsn start, Lsn timeline_start);

class WalArchive {
 public:
  WalArchive(std::shared_ptr<ObjectStore> store, const TenantTimelineId& timeline);

  // Uploads a compressed segment (stored_segment.h). Succeeds if the object already exists with the same WAL.
  // If it has other WAL, returns kCorrupt and leaves it unchanged.
  Status put_segment(uint64_t segno, ByteView object);
  // Returns true if the segment exists with its full size.
  Result<bool> has_segment(uint64_t segno) const { return wal_dir_.segment(segno).is_complete(); }
  // Fills `bytes` with WAL from `start`, reading finished segments only.
  Status read(Lsn start, MutableByteView bytes) const;
  // Returns the end of the contiguous run of stored segments that begins at the segment start `from`. It checks
  // each of them, and stops at `upto`.
  Result<Lsn> end_of_segments(Lsn from, Lsn upto = Lsn::max()) const;
  // Returns the expiry horizon, the point where the retained WAL begins. Earlier segments are older than the retention
  // period and may have been deleted.
  Result<WalHorizon> horizon() const { return wal_dir_.horizon(); }

  // Returns the key prefix and the store's name, for messages.
  std::string describe() const;

  // Serializes the batches of uploads, so that two threads of a safekeeper do not send the same ones.
  Mutex batch_mutex;
  std::atomic<uint64_t> batch_limit = kSegmentUploadWindow;  // The most segments in the next batch.

 private:
  Error missing_segment_error(Lsn at, Error error) const;

  const std::shared_ptr<ObjectStore> store_;
  const WalDir wal_dir_;
};

}  // namespace helium::safekeeper
