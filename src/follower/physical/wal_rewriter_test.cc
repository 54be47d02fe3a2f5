// Goal: rewritten WAL equals what a server with timeline 1 and Helium's identifier would have written.
// Method: build both, across a segment boundary, and feed one in random pieces.
#include <gtest/gtest.h>
#include <random>
#include "common/pg/wal/wal_build.h"
#include "common/pg/wal/wal_position.h"
#include "follower/physical/wal_rewriter.h"
#include "follower/physical/wal_tail.h"

namespace helium::follower {
namespace {

constexpr Lsn kFirstLsn(0x2000000 - 50'000);

Bytes build_wal(unsigned seed, uint32_t timeline, uint64_t system_id) {
  std::mt19937 random(seed);
  Bytes wal;
  for (Lsn at = kFirstLsn, previous(8); wal.size() < 150'000;) {
    const Bytes record = random() % 50 != 0
                             ? pg::build_record(0, 0x10, 0, previous,
                                                pg::encode_checkpoint({.this_tli = timeline, .prev_tli = timeline}, 15))
                             : pg::build_record(0, 0x20, 0, previous, Bytes(random() % 20'000 + 1));
    previous = pg::wal_page_offset(at) == 0 ? at + pg::wal_page_header_size(at) : at;
    const Bytes bytes = pg::lay_out_record(at, record, system_id, 15, &at);
    wal.insert(wal.end(), bytes.begin(), bytes.end());
  }
  for (size_t page = 8192 - pg::wal_page_offset(kFirstLsn); page < wal.size(); page += 8192)
    store<uint32_t>(&wal[page + 4], timeline);
  return wal;
}

TEST(WalRewriter, GivesTheWalOfTimelineOneAndItsTailMatches) {
  for (unsigned seed = 0; seed < 6; ++seed) {
    std::mt19937 random(seed);
    const Bytes source = build_wal(seed, 7, 111);
    WalRewriter rewriter(kFirstLsn, 15, 222);
    Bytes rewritten;
    std::map<Lsn, uint32_t> crcs;
    for (ByteView rest = source; !rest.empty();) {
      const size_t size = std::min<size_t>(rest.size(), random() % 3000);
      ASSERT_TRUE(rewriter.feed(rest.first(size), [&](const pg::WalRecordView& record) {
        return crcs[record.start_lsn] = crc_of(record.bytes), Status();
      }));
      rest = rest.subspan(size);
      const Bytes records = rewriter.take_records();
      rewritten.insert(rewritten.end(), records.begin(), records.end());
    }
    ASSERT_TRUE(rewritten == build_wal(seed, 1, 222));
    const auto read = [&](Lsn from, Lsn) -> Result<Bytes> {
      return Bytes(rewritten.begin() + (from - kFirstLsn), rewritten.end());
    };
    const WalTail tail = read_wal_tail(kFirstLsn, rewriter.fed_lsn(), 15, read).value();
    ASSERT_GE(rewriter.fed_lsn() - tail.at(0).start, 32u << 10);
    EXPECT_EQ(std::ssize(tail), std::distance(crcs.find(tail.front().start), crcs.end()));
    for (const KnownRecord& each : tail) EXPECT_EQ(crcs[each.start], each.crc);
  }
}

}  // namespace
}  // namespace helium::follower
