// WalFolder: the names of one timeline's WAL in the object store, where safekeepers put it and its pageserver lets it expire.
//
//   wal/TENANT/TIMELINE/SEGMENT            a finished segment
//   wal/TENANT/TIMELINE/horizon/LSN_TERM   empty; the highest counts: segments before that of LSN are missing on purpose
//
// Format: docs/formats/object_store.md. Why nothing is lost: docs/wal_expiry.md.
// Errors: the store's; kCorrupt: a horizon's name is none. Blocking; safe from any thread.

#pragma once

#include <optional>
#include <set>

#include "base/ids.h"
#include "base/lsn.h"
#include "store/object_store.h"

namespace helium {

// Where a log may begin whose earlier WAL has expired.
struct WalHorizon {
  Lsn lsn;            // a record's end in the first segment that is kept; the record behind it is committed, too
  uint64_t term = 0;  // has that record in its log, and stands in the term history of what is committed

  Lsn kept_from_lsn() const;  // the start of its segment
  friend bool operator==(const WalHorizon&, const WalHorizon&) = default;
};
// Names are without their folders. nullopt: it is none.
std::string horizon_name(const WalHorizon& horizon);
std::optional<WalHorizon> parse_horizon_name(std::string_view name);
std::optional<uint64_t> parse_segment_name(std::string_view name);

inline std::string wal_prefix(const TenantId& tenant) { return "wal/" + to_string(tenant) + "/"; }

class WalFolder {
 public:
  // `store` outlives it.
  WalFolder(ObjectStore& store, const TenantTimelineId& id)
      : store_(store), prefix_(wal_prefix(id.tenant) + to_string(id.timeline) + "/") {}

  const std::string& prefix() const { return prefix_; }
  std::string segment_key(uint64_t segno) const;

  struct Content {
    std::set<uint64_t> segments;  // whole ones
    uint64_t bytes = 0;           // of all objects
  };
  Result<Content> list() const;

  // Its lsn is invalid if nothing has expired.
  Result<WalHorizon> horizon() const;
  Status put_horizon(const WalHorizon& horizon) const;
  // After put_horizon(): the segments before its own, and lower horizons. Partial segments are their safekeepers'.
  Status remove_before(const WalHorizon& horizon, const Content& content) const;

 private:
  std::string horizon_prefix() const { return prefix_ + "horizon/"; }

  ObjectStore& store_;
  const std::string prefix_;
};

}  // namespace helium
