// Tests ids, byte readers and writers, checksums, results and log lines.

#include <gtest/gtest.h>
#include <sys/resource.h>

#include <cerrno>
#include <set>

#include "common/base/bytes.h"
#include "common/base/crc32c.h"
#include "common/base/daemon.h"
#include "common/base/ids.h"
#include "common/base/log.h"
#include "common/base/result.h"
#include "common/base/threads/thread.h"

namespace helium {
namespace {

TEST(Ids, RoundTripThroughText) {
  const auto id = random_id<TimelineId>();
  EXPECT_EQ(parse_timeline_id(to_string(id)), id);
  EXPECT_EQ(to_string(id).size(), 32u);
  const auto known = parse_tenant_id("00112233445566778899AABBCCDDEEFF");
  ASSERT_TRUE(known);
  EXPECT_EQ(to_string(*known), "00112233445566778899aabbccddeeff");
  EXPECT_EQ(known->bytes[1], 0x11);
}

TEST(Ids, InvalidTextIsQuotedInTheError) {
  for (const char* text : {"", "0011", "00112233445566778899aabbccddeef", "00112233445566778899aabbccddeeff0",
                           "00112233445566778899aabbccddeegg"}) {
    const auto id = parse_tenant_id(text);
    ASSERT_FALSE(id) << text;
    EXPECT_EQ(id.error().code, ErrorCode::kInvalid);
    EXPECT_NE(id.error().message.find("tenant id"), std::string::npos);
  }
}

TEST(Ids, RandomOnesDiffer) {
  std::set<TimelineId> ids;
  for (int i = 0; i < 100; ++i) ids.insert(random_id<TimelineId>());
  EXPECT_EQ(ids.size(), 100u);
  EXPECT_FALSE(TimelineId{}.is_valid());
}

TEST(Bytes, WhatIsWrittenIsRead) {
  ByteWriter writer;
  writer.u8(1);
  writer.u16(0x0203);
  writer.u32(0x04050607);
  writer.u64(0x08090A0B0C0D0E0F);
  writer.lsn(Lsn(77));
  writer.text("héllo");
  writer.blob({});
  writer.zeros(3);
  writer.patch_u32(3, 42);
  EXPECT_EQ(writer.view()[1], std::byte{0x03}) << "integers must be written in little-endian byte order";

  ByteReader reader(writer.view());
  EXPECT_EQ(reader.u8(), 1);
  EXPECT_EQ(reader.u16(), 0x0203);
  EXPECT_EQ(reader.u32(), 42u);
  EXPECT_EQ(reader.u64(), 0x08090A0B0C0D0E0Fu);
  EXPECT_EQ(reader.lsn(), Lsn(77));
  EXPECT_EQ(reader.text(), "héllo");
  EXPECT_TRUE(reader.blob().empty());
  EXPECT_FALSE(reader.done());
  EXPECT_EQ(reader.array<3>(), (std::array<uint8_t, 3>{}));
  EXPECT_TRUE(reader.done());
}

TEST(Bytes, AReadPastTheEndFailsAllLaterReads) {
  ByteWriter writer;
  writer.u32(1000);  // This length exceeds the data that follows.
  writer.u64(5);
  ByteReader reader(writer.view());
  EXPECT_TRUE(reader.blob().empty());
  EXPECT_TRUE(reader.failed());
  EXPECT_EQ(reader.u64(), 0u);
  EXPECT_EQ(reader.remaining(), 0u);
  EXPECT_FALSE(reader.done());
}

TEST(Crc32c, KnownVectors) {
  EXPECT_EQ(crc32c(as_bytes("123456789")), 0xE3069283u);
  EXPECT_EQ(crc32c({}), 0u);
  const Bytes zeros(32), ones(32, std::byte{0xFF});
  EXPECT_EQ(crc32c(zeros), 0x8A9136AAu);  // RFC 3720, B.4
  EXPECT_EQ(crc32c(ones), 0x62A8AB43u);
  Bytes counting(32);
  for (size_t i = 0; i < counting.size(); ++i) counting[i] = static_cast<std::byte>(i);
  EXPECT_EQ(crc32c(counting), 0x46DD794Eu);
}

TEST(Crc32c, DoesNotDependOnSplitOrAlignment) {
  Bytes bytes(3000);
  for (size_t i = 0; i < bytes.size(); ++i) bytes[i] = static_cast<std::byte>(i * 31);
  const uint32_t whole = crc32c(bytes);
  for (size_t cut = 0; cut <= bytes.size(); ++cut) {
    EXPECT_EQ(Crc32c().add(ByteView(bytes).first(cut)).add(ByteView(bytes).subspan(cut)).value(), whole);
  }
}

Result<int> half(int value) {
  if (value % 2 != 0) return fail(ErrorCode::kInvalid, "odd");
  return value / 2;
}
Result<int> quarter(int value) {
  HELIUM_ASSIGN(const int first, half(value));
  HELIUM_TRY(half(first));
  return half(first);
}

TEST(Result, ErrorsPropagateAndGainContext) {
  EXPECT_EQ(quarter(12), 3);
  ASSERT_FALSE(quarter(6));
  Error error = quarter(6).error();
  EXPECT_EQ(error.code, ErrorCode::kInvalid);
  error = std::move(error).context("quarter 6");
  EXPECT_EQ(error.message, "quarter 6: odd");
  EXPECT_EQ(error.code, ErrorCode::kInvalid);
}

TEST(Result, SystemErrorsGetTheCodeThatCallersActOn) {
  EXPECT_EQ(fail_errno("write", ENOSPC).error().code, ErrorCode::kNoSpace);
  EXPECT_EQ(fail_errno("write", EDQUOT).error().code, ErrorCode::kNoSpace);
  EXPECT_EQ(fail_errno("open", ENOENT).error().code, ErrorCode::kNotFound);
  EXPECT_EQ(fail_errno("open", EEXIST).error().code, ErrorCode::kExists);
  EXPECT_EQ(fail_errno("read", EIO).error().code, ErrorCode::kIo);
}

std::string logged(const std::function<void()>& action) {
  ::testing::internal::CaptureStderr();
  action();
  return ::testing::internal::GetCapturedStderr();
}

TEST(Log, ALineIsOneJsonObject) {
  const std::string line = logged([] {
    log::info("it \"happened\"\n\t\x01 {}", {{"text", "a\\b"}, {"count", 7}, {"good", true}, {"lsn", Lsn(0x16B3740)}});
  });
  ASSERT_GT(line.size(), 40u);
  EXPECT_TRUE(line.starts_with("{\"ts\":\"20")) << line;
  EXPECT_EQ(line[33], 'Z') << line;
  EXPECT_EQ(line.substr(35),
            ",\"level\":\"INFO\",\"msg\":\"it \\\"happened\\\"\\n\\t\\u0001 {}\",\"text\":\"a\\\\b\",\"count\":7,"
            "\"good\":true,\"lsn\":\"0/16B3740\"}\n");
}

TEST(Log, LinesBelowTheLevelAreNotWritten) {
  log::set_level(log::Level::kWarn);
  EXPECT_EQ(logged([] { log::info("no"); }), "");
  EXPECT_NE(logged([] { log::warn("yes"); }).find("\"level\":\"WARN\""), std::string::npos);
  log::set_level(log::Level::kInfo);
  EXPECT_EQ(logged([] { log::debug("no"); }), "");
}

TEST(Daemon, RaisesTheLimitOfDescriptors) {
  rlimit before{};
  ASSERT_EQ(getrlimit(RLIMIT_NOFILE, &before), 0);
  rlimit low = before;
  low.rlim_cur = std::min<rlim_t>(256, before.rlim_max);
  ASSERT_EQ(setrlimit(RLIMIT_NOFILE, &low), 0);
  raise_descriptor_limit();
  rlimit after{};
  ASSERT_EQ(getrlimit(RLIMIT_NOFILE, &after), 0);
  EXPECT_EQ(after.rlim_cur, before.rlim_max);
  setrlimit(RLIMIT_NOFILE, &before);
}

TEST(Thread, AFailedStartIsAnError) {
  simulate_thread_limit = true;
  EXPECT_EQ(start_thread([] {}).error().code, ErrorCode::kUnavailable);
  simulate_thread_limit = false;
  auto thread = start_thread([] {});
  ASSERT_TRUE(thread);
  thread->join();
}

}  // namespace
}  // namespace helium
