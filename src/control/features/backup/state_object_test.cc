// Goal: an object is readable only with its key and under its name, and all damage is detected.
// Method: round trips, every truncation and flipped bit, and a golden file.
#include "control/features/backup/state_object.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>

#include "common/auth/random.h"
#include "common/base/crc32c.h"
#include "common/base/testing/source_dir.h"
#include "common/io/durable_file.h"

namespace helium::backup {
namespace {

constexpr std::string_view kExampleKeyText = "helium-key-1-00112233445566778899aabbccddeeff-"
                                             "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";
constexpr StateObjectName kExampleName{.incarnation = 2, .sequence = 0x1b, .is_full = false};

ClusterKey example_key() { return parse_cluster_key(kExampleKeyText).value(); }
StateObject example_object() { return {.base_sequence = 0x19, .time = 1'800'000'000'000, .text = R"({"secret":1})"}; }

Result<Bytes> encode_state_object(const ClusterKey& key, const StateObjectName& name, const StateObject& object) {
  StateObjectEncoder encoder;
  encoder.add(object.text);
  return encoder.finish(key, name, object.base_sequence, object.time);
}

TEST(StateObjectEncoder, JoinsPiecesThatAreLargerThanItsBuffer) {
  StateObjectEncoder encoder;
  StateObject object;
  for (const size_t size : {0, 1, 300'000, 7, 200'000}) {
    const Bytes piece = auth::random_bytes(size);
    encoder.add(as_text(piece));
    object.text += as_text(piece);
  }
  const Bytes bytes = encoder.finish(example_key(), kExampleName, 0, 0).value();
  EXPECT_TRUE(decode_state_object(example_key(), kExampleName, bytes).value() == object);
}

TEST(ClusterKey, TextRoundTripsAndMayHaveWhiteSpace) {
  EXPECT_EQ(example_key().cluster_id, "00112233445566778899aabbccddeeff");
  EXPECT_EQ(example_key().secret[31], 0x1f);
  EXPECT_EQ(format_cluster_key(example_key()), kExampleKeyText);
  EXPECT_EQ(parse_cluster_key(" " + std::string(kExampleKeyText) + "\r\n").value(), example_key());
  EXPECT_NE(new_cluster_key("c").secret, new_cluster_key("c").secret);
}

TEST(ClusterKey, AnIncompleteKeyIsRefusedWithoutBeingQuoted) {
  for (size_t size = 0; size < kExampleKeyText.size(); ++size) {
    const Result<ClusterKey> key = parse_cluster_key(kExampleKeyText.substr(0, size));
    ASSERT_FALSE(key) << size;
    EXPECT_FALSE(key.error().full_text().contains("0102"));
  }
}

TEST(StateObject, NamesRoundTrip) {
  EXPECT_EQ(state_object_key("c", kExampleName), "control/c/00000002-000000000000001b.diff");
  EXPECT_EQ(parse_state_object_name("00000002-000000000000001b.diff"), kExampleName);
  for (const char* text : {"", "00000002-000000000000001B.diff", "00000002-000000000000001b.part"})
    EXPECT_FALSE(parse_state_object_name(text)) << text;
}

TEST(StateObject, OnlyTheRightKeyAndNameDecryptIt) {
  const Bytes bytes = encode_state_object(example_key(), kExampleName, example_object()).value();
  EXPECT_FALSE(as_text(bytes).contains("secret"));
  EXPECT_NE(encode_state_object(example_key(), kExampleName, example_object()).value(), bytes);
  EXPECT_EQ(decode_state_object(example_key(), kExampleName, bytes).value(), example_object());
  EXPECT_EQ(decode_state_object(new_cluster_key(example_key().cluster_id), kExampleName, bytes).error().code,
            ErrorCode::kInvalid);
  EXPECT_EQ(decode_state_object(example_key(), {2, 0x1c, false}, bytes).error().code, ErrorCode::kInvalid);
}

TEST(StateObject, EveryTruncationAndFlippedBitIsDetectedEvenWithACorrectChecksum) {
  const Bytes bytes = encode_state_object(example_key(), kExampleName, example_object()).value();
  const auto decode = [](ByteView damaged) { return decode_state_object(example_key(), kExampleName, damaged); };
  for (size_t size = 0; size < bytes.size(); ++size)
    EXPECT_EQ(decode(ByteView(bytes).first(size)).error().code, ErrorCode::kCorrupt) << size;
  const size_t checked = bytes.size() - 4;
  for (size_t bit = 0; bit < 8 * bytes.size(); ++bit) {
    Bytes damaged = bytes;
    damaged[bit / 8] ^= std::byte(1u << (bit % 8));
    EXPECT_EQ(decode(damaged).error().code, ErrorCode::kCorrupt) << bit;
    store<uint32_t>(damaged.data() + checked, crc32c(ByteView(damaged).first(checked)));
    EXPECT_EQ(decode(damaged).has_value(), bit / 8 >= checked) << bit;
  }
}

TEST(StateObject, TheGoldenFileIsReadable) {
  if (const char* dir = std::getenv("HELIUM_WRITE_GOLDEN")) {
    ASSERT_TRUE(write_durable(std::filesystem::path(dir) / "state_object_v1.bin",
                              encode_state_object(example_key(), kExampleName, example_object()).value()));
  }
  const Bytes bytes = read_file(source_path("tests/compat/state_object_v1.bin")).value();
  EXPECT_EQ(decode_state_object(example_key(), kExampleName, bytes).value(), example_object());
}

}  // namespace
}  // namespace helium::backup
