// Tests that a page message survives a round trip and that no modified message is accepted, using a golden file and
// every bit flip and truncation. Also tests that a clamped free space map refers to no block past the end of the
// relation, using map pages of each level at the edges of the ranges that they cover.

#include "common/pg/page/page_message.h"

#include <gtest/gtest.h>
#include <stdlib.h>

#include <algorithm>
#include <fstream>

#include "common/pg/page/free_space_map.h"
#include "common/pg/testing.h"

namespace helium::pg {
namespace {

const AuxiliaryKey kPageKey = auxiliary_key(Bytes(32, std::byte{0xAB}), Bytes(16, std::byte{1}));

PageMessage sparse_message() {
  PageMessage message{{1663, 5, 16384, Fork::kFsm}, 2, Lsn(0x16B5A50)};
  message.page.front() = message.page.back() = std::byte{'x'};
  return message;
}

// Set HELIUM_WRITE_GOLDEN=DIR to regenerate the golden file.
TEST(PageMessage, TheGoldenMessageIsWritten) {
  const EncodedPageMessage main = encode_page_message(sparse_message(), kPageKey);
  if (const char* dir = getenv("HELIUM_WRITE_GOLDEN"))
    std::ofstream(std::string(dir) + "/page_message_v1.bin") << as_text(main.view());
  EXPECT_TRUE(std::ranges::equal(testing::read_fixture("page_message_v1.bin"), main.view()));
  EXPECT_EQ(main.size - kPageMessagePayloadAt, 42u + 2 * 64 + 32);
}

TEST(PageMessage, FullSparseAndEmptyPagesRoundTrip) {
  PageMessage full, read;
  for (size_t i = 0; i < kBlockSize; ++i) full.page[i] = static_cast<std::byte>(i % 251);
  for (const PageMessage& message : {full, sparse_message(), PageMessage{}}) {
    const EncodedPageMessage main = encode_page_message(message, kPageKey);
    ASSERT_EQ(decode_page_message(main.view().subspan(kPageMessagePayloadAt), kPageKey, read),
              AuxiliaryDecodeStatus::kValid);
    EXPECT_TRUE(read == message);
  }
}

TEST(PageMessage, RejectsAWrongKeyAWrongLengthAndAnyFlippedBit) {
  EncodedPageMessage main = encode_page_message(sparse_message(), kPageKey);
  const MutableByteView payload = MutableByteView(main.bytes).first(main.size).subspan(kPageMessagePayloadAt);
  PageMessage read;
  EXPECT_EQ(decode_page_message(payload, AuxiliaryKey{}, read), AuxiliaryDecodeStatus::kForged);
  for (size_t size = 0; size < payload.size(); ++size)
    EXPECT_EQ(decode_page_message(payload.first(size), kPageKey, read), AuxiliaryDecodeStatus::kMalformed) << size;
  for (size_t bit = 0; bit < payload.size() * 8; ++bit) {
    payload[bit / 8] ^= std::byte{1} << bit % 8;
    EXPECT_NE(decode_page_message(payload, kPageKey, read), AuxiliaryDecodeStatus::kValid) << bit;
    payload[bit / 8] ^= std::byte{1} << bit % 8;
  }
}

TEST(FreeSpaceMap, TruncatedSizeMatchesPostgres) {
  for (const auto& [main, map] :
       {std::pair{0u, 2u}, {1, 3}, {4069, 3}, {4070, 4}, {4069 * 4069, 4072}, {4069 * 4069 + 1, 4073}})
    EXPECT_EQ(fsm_nblocks_for(main), map) << main;
}

TEST(FreeSpaceMap, AClampedPageHasSlotsOnlyForExistingBlocks) {
  const std::array<uint32_t, 3> cases[] = {
      {0, 0, 0},       {0, 1, 1},    {1, 4069, 1}, {1, 4070, 2},           {2, 7, 7},
      {2, 5000, 4069}, {3, 4069, 0}, {3, 4071, 2}, {4071, 4069 * 4069, 0}, {4072, 4069 * 4069 + 5, 5}};
  for (const auto& [blkno, main, slots] : cases) {
    Bytes page(kBlockSize, std::byte{9});
    clamp_fsm_page(page, blkno, main);
    EXPECT_EQ(std::ranges::count(ByteView(page).subspan(kFsmSlotsAt), std::byte{9}), int64_t{slots})
        << blkno << " " << main;
    EXPECT_EQ(page[kFsmNodesAt], slots > 0 ? std::byte{9} : std::byte{0})
        << "the root node must hold the maximum of the slots";
  }
}

}  // namespace
}  // namespace helium::pg
