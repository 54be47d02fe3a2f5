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

Result<std::map<TimelineId, Lsn>> list_offloaded_wal_ends(ObjectStore& store, const TenantId& tenant,
                                                          const std::map<TimelineId, Lsn>& ingested) {
  const std::string prefix = wal_prefix(tenant);
  std::map<TimelineId, Lsn> ends;
  std::string after;
  for (size_t limit = kWalListPage;;) {
    HELIUM_ASSIGN(const std::vector<ObjectInfo> objects, store.list_after(prefix, after, limit));
    TimelineId last;
    for (const ObjectInfo& object : objects) {
      const std::string_view key = std::string_view(object.key).substr(prefix.size());
      const size_t slash = key.find('/');
      const Result<TimelineId> timeline = parse_timeline_id(key.substr(0, slash));
      if (!timeline || slash == key.npos) continue;
      last = *timeline;
      ends[last] = std::max(ends[last], commit_lsn_in_name(key.substr(slash + 1)));
    }
    if (objects.size() < limit) return ends;
    const uint64_t segno = ingested.contains(last) ? pg::wal_segment_number(ingested.at(last)) : 0;
    after = std::max(objects.back().key, WalDir(store, {tenant, last}).segment_key(std::max<uint64_t>(segno, 2) - 2));
    // A store in a directory reads all names for each call, so a long listing uses few calls.
    limit = after == objects.back().key ? 2 * limit : kWalListPage;
  }
}

}  // namespace helium::pageserver
