#include "common/object_store/wal_chunk.h"

#include <gtest/gtest.h>

#include <cstdlib>

#include "common/base/testing/source_dir.h"
#include "common/io/durable_file.h"

namespace helium {
namespace {

WalChunk example_chunk() {
  WalChunk chunk{.id = {}, .start_lsn = Lsn(0x3000A28), .history = {{1, Lsn(0x1000128)}, {12, Lsn(0x3000A28)}}};
  chunk.id.tenant.bytes.fill(0x11);
  chunk.id.timeline.bytes.fill(0x22);
  for (int i = 0; i < 400; ++i) chunk.wal.push_back(static_cast<std::byte>(i % 7));
  return chunk;
}

TEST(WalChunk, TheGoldenFileIsRead) {
  if (const char* dir = std::getenv("HELIUM_WRITE_GOLDEN")) {
    ASSERT_TRUE(write_durable(std::filesystem::path(dir) / "wal_chunk_v1.bin", encode_chunk(example_chunk())));
  }
  const Result<Bytes> golden = read_file(source_path("tests/compat/wal_chunk_v1.bin"));
  ASSERT_TRUE(golden);
  EXPECT_EQ(decode_chunk(*golden).value(), example_chunk());
  // The compressed bytes depend on the version of libzstd, so compare only the fields before them.
  constexpr size_t kFieldBytes = 96;
  EXPECT_EQ(as_text(encode_chunk(example_chunk())).substr(0, kFieldBytes), as_text(*golden).substr(0, kFieldBytes));
}

TEST(WalChunk, EveryFlippedBitAndEveryTruncationIsDetected) {
  const Bytes good = encode_chunk(example_chunk());
  for (size_t i = 0; i < good.size(); ++i) {
    Bytes damaged = good;
    damaged[i] ^= std::byte{4};
    EXPECT_FALSE(decode_chunk(damaged)) << i;
    EXPECT_FALSE(decode_chunk(ByteView(good).first(i))) << i;
  }
}

TEST(WalChunk, NamesAreRangesWithinOneSegment) {
  EXPECT_EQ(chunk_name(example_chunk().range()), "0000000003000A28-0000000003000BB8");
  EXPECT_EQ(parse_chunk_name("0000000003000A28-0000000003000BB8"), example_chunk().range());
  for (const char* name : {"0000000003000A28-0000000003000A28", "0000000003000A28-0000000004000008",
                           "0000000003000a28-0000000003000BB8", "0000000003000A28_0000000003000BB8", ""})
    EXPECT_FALSE(parse_chunk_name(name)) << name;
}

TEST(WalChunk, OnlyTheMissingWalIsPlanned) {
  const auto range = [](uint64_t start, uint64_t end) { return WalRange{Lsn(start), Lsn(end)}; };
  const std::vector<WalRange> chunks{range(8, 16), range(8, 24), range(16, 32), range(48, 56)};
  EXPECT_EQ(plan_chunk(chunks, range(8, 32)), std::nullopt);
  EXPECT_EQ(plan_chunk(chunks, range(8, 64)), range(32, 64)) << "a chunk after a gap does not count";
  EXPECT_EQ(plan_chunk({}, range(8, 8)), std::nullopt);
}

TEST(WalChunk, ASlowWriterKeepsFewChunksAndRepeatsFewBytes) {
  constexpr uint64_t kUploads = 5000, kBytes = 200;
  std::vector<WalRange> chunks;
  uint64_t uploaded_bytes = 0;
  for (uint64_t i = 1; i <= kUploads; ++i) {
    const WalRange planned = plan_chunk(chunks, {Lsn(8), Lsn(8 + i * kBytes)}).value();
    std::erase_if(chunks, [&](WalRange chunk) { return planned.contains(chunk); });
    chunks.push_back(planned);
    uploaded_bytes += planned.size();
    ASSERT_LE(chunks.size(), kMaxChunksPerSegment);
  }
  EXPECT_LT(uploaded_bytes, 8 * kUploads * kBytes);
}

}  // namespace
}  // namespace helium
