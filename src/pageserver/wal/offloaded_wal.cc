#include "pageserver/wal/offloaded_wal.h"

#include <algorithm>

#include "common/pg/constants.h"

namespace helium::pageserver {
namespace {

// Returns the LSN up to which WAL was committed according to the name of a WAL object, or 0. A safekeeper offloads a
// whole segment only when it is committed to its end, and a chunk holds only committed WAL.
Lsn commit_lsn_in_name(std::string_view name) {
  if (const auto segno = parse_segment_name(name)) return pg::wal_segment_start(*segno + 1);
  if (name.starts_with(kChunkDir)) return parse_chunk_name(name.substr(kChunkDir.size())).value_or(WalRange()).end;
  return Lsn();
}

}  // namespace

Result<std::map<TimelineId, Lsn>> list_offloaded_wal_ends(ObjectStore& store, const TenantId& tenant) {
  const std::string prefix = wal_prefix(tenant);
  HELIUM_ASSIGN(const std::vector<ObjectInfo> objects, store.list(prefix));
  std::map<TimelineId, Lsn> ends;
  for (const ObjectInfo& object : objects) {
    const std::string_view key = std::string_view(object.key).substr(prefix.size());
    const size_t slash = key.find('/');
    const Result<TimelineId> timeline = parse_timeline_id(key.substr(0, slash));
    if (!timeline || slash == key.npos) continue;
    ends[*timeline] = std::max(ends[*timeline], commit_lsn_in_name(key.substr(slash + 1)));
  }
  return ends;
}

}  // namespace helium::pageserver
