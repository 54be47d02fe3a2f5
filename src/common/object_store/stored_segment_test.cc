// Goal: a compressed segment gives back its WAL or an error, and only an unfinished upload lets a gap end the WAL.
// Method: a golden file with its bytes damaged in turn, and each set of segments that a crash can leave of a batch.

#include "common/object_store/stored_segment.h"

#include <gtest/gtest.h>

#include <bit>
#include <cstdlib>

#include "common/base/testing/source_dir.h"
#include "common/io/durable_file.h"
#include "common/object_store/memory_store.h"
#include "common/object_store/stored_wal_reader.h"
#include "common/pg/constants.h"

namespace helium {
namespace {

const Bytes& example_segment() {
  static const Bytes segment = [] {
    Bytes bytes(pg::kWalSegmentSize);
    for (size_t i = 1; i < 16; ++i) bytes[(i << 20) - 1] = bytes[(i << 20) + 1] = static_cast<std::byte>(i);
    return bytes;
  }();
  return segment;
}

TEST(StoredSegmentFormat, TheGoldenFileIsReadAndDamageIsFound) {
  if (const char* dir = std::getenv("HELIUM_WRITE_GOLDEN")) {
    ASSERT_TRUE(
        write_durable(std::filesystem::path(dir) / "stored_segment_v1.bin", compress_segment(5, 3, example_segment())));
  }
  const Bytes golden = read_file(source_path("tests/compat/stored_segment_v1.bin")).value();
  MemoryStore store;
  const StoredSegment stored{store, "segment", 5};
  const auto put = [&](ByteView object) { ASSERT_TRUE(store.put(stored.key, object, PutMode::kReplace)); };
  put(golden);
  EXPECT_TRUE(as_text(stored.read_all().value()) == as_text(example_segment()));
  EXPECT_EQ(stored.first_pending_segno(), 3u);
  EXPECT_TRUE(stored.is_complete().value());
  EXPECT_FALSE(decode_segment(6, golden));
  for (const size_t size : {1, 4, 1 << 20, 3 << 20}) {
    for (const size_t offset : {size_t{0}, size_t{(2 << 20) - 2}, pg::kWalSegmentSize - size}) {
      Bytes part(size, std::byte{0xFF});
      ASSERT_TRUE(stored.read(offset, part));
      EXPECT_TRUE(as_text(part) == as_text(example_segment()).substr(offset, size)) << offset << " " << size;
    }
  }
  Bytes all(pg::kWalSegmentSize);
  for (size_t i = 0; i < golden.size(); i += i < 250 ? 1 : 37) {
    Bytes damaged = golden;
    damaged[i] ^= std::byte{1};
    put(damaged);
    EXPECT_FALSE(stored.read(0, MutableByteView(all).first(i < 160 ? 8 : all.size()))) << i;
    put(ByteView(golden).first(i));
    EXPECT_FALSE(stored.read_all()) << i;
    EXPECT_FALSE(stored.is_complete().value()) << i;
  }
}

TEST(StoredSegmentFormat, AnUncompressedSegmentIsRefused) {
  MemoryStore store;
  const StoredSegment stored{store, "segment", 5};
  ASSERT_TRUE(store.put(stored.key, example_segment(), PutMode::kIfAbsent));
  Bytes part(8);
  ASSERT_FALSE(stored.read_all() || stored.read(0, part));
  for (const Error& error : {stored.read_all().error(), stored.read(0, part).error()}) {
    EXPECT_EQ(error.code, ErrorCode::kCorrupt);
    EXPECT_TRUE(error.message.contains("stored it uncompressed")) << error.message;
  }
  EXPECT_FALSE(stored.is_complete().value()) << "a safekeeper must keep its own copy";
}

class StoredWalGap : public ::testing::Test {
 protected:
  void put(uint64_t segno, ByteView object) {
    ASSERT_TRUE(store_.put(dir_.segment_key(segno), object, PutMode::kReplace));
  }
  StoredWalReader reader() { return StoredWalReader::open(store_, {}).value(); }
  bool is_loss_at(Lsn lsn) {
    const auto piece = reader().read(lsn);
    return !piece && piece.error().code == ErrorCode::kCorrupt && !reader().unfinished_upload_from(lsn);
  }

  MemoryStore store_;
  const WalDir dir_{store_, {}};
  const Lsn start_ = pg::wal_segment_start(10);
};

TEST_F(StoredWalGap, AnyPartOfABatchEndsAtItsFirstGapAndReportsIt) {
  std::vector<Bytes> batch;
  for (uint64_t i = 0; i < kSegmentUploadWindow; ++i) batch.push_back(compress_segment(10 + i, 10, example_segment()));
  for (unsigned arrived = 1; arrived < 1u << batch.size(); ++arrived) {
    for (size_t i = 0; i < batch.size(); ++i) {
      ASSERT_TRUE(store_.remove(dir_.segment_key(10 + i)));
      if ((arrived >> i & 1) != 0) put(10 + i, batch[i]);
    }
    const int contiguous = std::countr_one(arrived);
    const Lsn end = pg::wal_segment_start(10 + contiguous);
    EXPECT_FALSE(reader().read(end).value());
    EXPECT_EQ(reader().unfinished_upload_from(start_ + 8).has_value(), arrived >> contiguous != 0);
    EXPECT_EQ(reader().unfinished_upload_from(start_).value_or(end), end);
    EXPECT_TRUE(is_loss_at(pg::wal_segment_start(9)));
  }
}

TEST_F(StoredWalGap, AGapIsALossIfAnyLaterObjectProvesTheUpload) {
  put(12, compress_segment(12, 10, example_segment()));
  ASSERT_FALSE(is_loss_at(start_));
  const auto is_proof = [&](const std::string& key, ByteView object) {
    return store_.put(key, object, PutMode::kIfAbsent) && is_loss_at(start_) && store_.remove(key);
  };
  EXPECT_TRUE(is_proof(dir_.segment_key(11), compress_segment(11, 11, example_segment())));
  EXPECT_TRUE(is_proof(dir_.segment_key(11), as_bytes("damaged")));
  EXPECT_TRUE(is_proof(dir_.segment_key(18), compress_segment(18, 10, example_segment()))) << "beyond the window";
  EXPECT_TRUE(is_proof(dir_.chunk_key({start_ + 80, start_ + 160}), {}));
}

TEST_F(StoredWalGap, ListingsSkipTheSegmentsThatAreNotNeeded) {
  for (uint64_t segno = 1; segno <= 5000; ++segno) put(segno, {});
  ASSERT_TRUE(store_.put(dir_.chunk_key({start_, start_ + 8}), {}, PutMode::kIfAbsent));
  const WalDir::Content newest = dir_.list(pg::wal_segment_start(4999) + 8).value(),
                        oldest = dir_.list_through(20).value();
  EXPECT_EQ(newest.segments, (std::set<uint64_t>{4999, 5000}));
  EXPECT_EQ(oldest.segments.size(), kWalListPage);
  EXPECT_EQ(newest.chunks.size() + oldest.chunks.size(), 2u);
  EXPECT_TRUE(dir_.list_through(1001)->segments.contains(1001));
  EXPECT_EQ(dir_.list_through(9000).value(), dir_.list().value());
}

}  // namespace
}  // namespace helium
