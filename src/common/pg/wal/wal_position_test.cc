// Tests that the two LSNs for a position at a page boundary are treated as the same position, using LSNs on both sides
// of page and segment starts.

#include "common/pg/wal/wal_position.h"

#include <gtest/gtest.h>

namespace helium::pg {
namespace {

TEST(WalPosition, ThePositionAfterAPageHeaderMapsToThePageStart) {
  EXPECT_EQ(as_record_end(Lsn(0x1502018)), Lsn(0x1502000));
  EXPECT_EQ(as_record_end(Lsn(0x1000028)), Lsn(0x1000000)) << "a segment's first page has the long header";
  for (const uint64_t same : {0x1502000, 0x1502010, 0x1502020, 0x1502028, 0x1503FF8, 0x1000000, 0x1000018, 0x1000030})
    EXPECT_EQ(as_record_end(Lsn(same)), Lsn(same));
  EXPECT_EQ(as_record_end(Lsn()), Lsn());
}

TEST(WalPosition, RecordEndAndNextRecordStartConvertToEachOther) {
  for (const uint64_t end : {0x1502000, 0x1000000, 0x1502100})
    EXPECT_EQ(as_record_end(wal_record_start_after(Lsn(end))), Lsn(end));
}

}  // namespace
}  // namespace helium::pg
