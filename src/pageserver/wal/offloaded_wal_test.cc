// Goal: an attach finds the end of each timeline's stored WAL, at a cost that does not grow with the retained WAL.
// Method: count the listed objects for two lengths of history.

#include "pageserver/wal/offloaded_wal.h"

#include <gtest/gtest.h>

#include "common/object_store/memory_store.h"
#include "common/object_store/wal_dir.h"
#include "common/pg/constants.h"

namespace helium::pageserver {
namespace {

struct ListCountingStore : MemoryStore {
  Result<std::vector<ObjectInfo>> list_after(std::string_view prefix, std::string_view after, size_t limit) override {
    auto objects = MemoryStore::list_after(prefix, after, limit);
    listed += objects->size();
    return objects;
  }
  size_t listed = 0;
};

TEST(OffloadedWalEnds, TheCostDoesNotGrowWithTheRetainedWal) {
  std::vector<size_t> listed;
  for (const uint64_t segments : {1500, 15'000}) {
    ListCountingStore store;
    std::map<TimelineId, Lsn> ingested, ends;
    for (const uint8_t number : {1, 2, 3}) {
      TimelineId id;
      id.bytes.fill(number);
      const WalDir dir(store, {{}, id});
      for (uint64_t segno = 1; segno < segments; ++segno)
        ASSERT_TRUE(store.put(dir.segment_key(segno), {}, PutMode::kIfAbsent));
      ingested[id] = pg::wal_segment_start(segments - 5);
      const Lsn end = ends[id] = pg::wal_segment_start(segments);
      if (number == 2) {
        ASSERT_TRUE(store.put(dir.chunk_key({end, ends[id] = end + 80}), {}, PutMode::kIfAbsent));
      }
    }
    EXPECT_EQ(list_offloaded_wal_ends(store, {}, ingested).value(), ends);
    listed.push_back(store.listed);
    EXPECT_EQ(list_offloaded_wal_ends(store, {}, {}).value(), ends);
  }
  EXPECT_EQ(listed[0], listed[1]);
}

}  // namespace
}  // namespace helium::pageserver
