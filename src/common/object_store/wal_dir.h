// WalDir manages the objects that hold one timeline's WAL in the object store. Safekeepers upload the WAL, and the
// timeline's pageserver expires it.
//
//   wal/TENANT/TIMELINE/SEGMENT            A finished segment (stored_segment.h).
//   wal/TENANT/TIMELINE/tail/START-END     A chunk of a segment that is not finished yet (wal_chunk.h).
//   wal/TENANT/TIMELINE/horizon/LSN_TERM   An empty object that records a WalHorizon. Only the highest is in effect.
//                                          Segments before the one that contains LSN were deleted on purpose.
//
// docs/formats/object_store.md describes the format, and docs/internals/wal-expiry.md explains why expiry loses no
// data. The methods block and are thread safe. They return the store's errors, or kCorrupt for a malformed horizon
// name.

#pragma once

#include <optional>
#include <set>
#include <vector>

#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/object_store/object_store.h"
#include "common/object_store/wal_chunk.h"
#include "common/object_store/stored_segment.h"

namespace helium {

// The point up to which a timeline's old WAL has expired (was deleted on purpose). A safekeeper that lacks the expired
// WAL can begin its log here.
struct WalHorizon {
  // The end LSN of a committed WAL record in the first segment that is retained. The next record is also committed.
  Lsn lsn;
  // A consensus term from the committed term history whose WAL contains the record at `lsn`. A safekeeper uses it to
  // check that its own term history includes that record before it skips to `lsn`.
  uint64_t term = 0;

  Lsn retained_from_lsn() const;  // Returns the start of the segment that contains `lsn`.
  friend bool operator==(const WalHorizon&, const WalHorizon&) = default;
};
// These functions format and parse object names without their prefix. The parsers return nullopt for a malformed name.
std::string horizon_name(const WalHorizon& horizon);
std::optional<WalHorizon> parse_horizon_name(std::string_view name);
std::optional<uint64_t> parse_segment_name(std::string_view name);

inline constexpr size_t kWalListPage = 1000;  // The number of objects that S3 lists with one request.

inline std::string wal_prefix(const TenantId& tenant) { return "wal/" + to_string(tenant) + "/"; }

class WalDir {
 public:
  // `store` must outlive this object.
  WalDir(ObjectStore& store, const TenantTimelineId& id)
      : store_(store), prefix_(wal_prefix(id.tenant) + to_string(id.timeline) + "/") {}

  const std::string& prefix() const { return prefix_; }
  std::string segment_key(uint64_t segno) const;
  StoredSegment segment(uint64_t segno) const { return {store_, segment_key(segno), segno}; }
  std::string chunk_key(WalRange range) const { return chunk_prefix() + chunk_name(range); }

  struct Content {
    std::set<uint64_t> segments;     // The numbers of the segments. A listing cannot show whether they are intact.
    std::vector<WalRange> chunks{};  // In ascending order.
    uint64_t bytes = 0;              // The total size of all objects except the chunks, which a segment will replace.
    friend bool operator==(const Content&, const Content&) = default;
  };
  // Lists all chunks, and the segments from the one that contains `from` on.
  Result<Content> list(Lsn from = {}) const;
  // Lists all chunks, and the segments at least up to the first one at or after `segno`.
  Result<Content> list_through(uint64_t segno) const;
  // Lists only the chunks, in ascending order. There are few of them, however many segments the timeline has.
  Result<std::vector<WalRange>> list_chunks() const;

  // Returns the LSN before which the listed objects prove that all WAL was uploaded. A gap before it is a loss, unless
  // that WAL has expired. A later gap may be an upload that is still running, or that a crash has interrupted.
  Result<Lsn> proven_lsn(const Content& content) const;

  // Returns the current horizon. Its lsn is invalid if no WAL has expired.
  Result<WalHorizon> horizon() const;
  Status put_horizon(const WalHorizon& horizon) const;
  // Removes the segments and chunks before the horizon's segment, and all lower horizons. Call it after put_horizon().
  Status remove_before(const WalHorizon& horizon, const Content& content) const;

 private:
  void add_to(Content& content, const std::vector<ObjectInfo>& objects) const;
  std::string horizon_prefix() const { return prefix_ + "horizon/"; }
  std::string chunk_prefix() const { return prefix_ + std::string(kChunkDir); }

  ObjectStore& store_;
  const std::string prefix_;
};

}  // namespace helium
