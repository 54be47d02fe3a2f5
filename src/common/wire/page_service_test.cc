// Goal: every page service message survives a round trip, and corrupt messages are rejected.
// Method: test round trips, every truncation and every flipped bit. Decoding may succeed or fail, but must not crash.

#include "common/wire/page_service.h"

#include <gtest/gtest.h>

#include <fstream>

#include "common/base/testing/source_dir.h"

namespace helium::wire {
namespace {

FrameHeader header_of(const Bytes& frame) {
  auto header = decode_frame_header(std::span<const std::byte, kFrameHeaderSize>(frame.data(), kFrameHeaderSize));
  EXPECT_TRUE(header.has_value());
  EXPECT_EQ(header->payload_size, frame.size() - kFrameHeaderSize);
  return *header;
}
ByteView payload_of(const Bytes& frame) { return ByteView(frame).subspan(kFrameHeaderSize); }

template <typename T>
void expect_client_round_trip(const T& message) {
  const Bytes frame = encode(message);
  auto decoded = decode_client_message(header_of(frame).type, payload_of(frame));
  ASSERT_TRUE(decoded.has_value()) << decoded.error().message;
  EXPECT_EQ(std::get<T>(*decoded), message);
  EXPECT_FALSE(decode_server_message(header_of(frame).type, payload_of(frame)).has_value());
}

template <typename T>
T server_round_trip(const Bytes& frame) {
  auto decoded = decode_server_message(header_of(frame).type, payload_of(frame));
  EXPECT_TRUE(decoded.has_value()) << decoded.error().message;
  return std::get<T>(*decoded);
}

const ReadAt kAt{Lsn(0x2000), Lsn(0x1000)};

std::vector<ClientMessage> client_messages() {
  Hello hello;
  hello.timeline = {random_id<TenantId>(), random_id<TimelineId>()};
  hello.term = 7;
  hello.primary = true;
  return {hello,
          ClusterName{{"00112233445566778899aabbccddeeff", "/a b/.helium"}},
          RelInfoRequest{1, 1663, 5, 16384, kAt},
          ListRelsRequest{2, 1664, 0, kAt},
          GetPagesRequest{3, pg::RelTag{1663, 5, 16384, pg::Fork::kVm}, kAt, {0, 7, 0xFFFFFFFE}},
          GetPagesRequest{4, pg::SlruSegment{pg::SlruKind::kMultixactMembers, 3}, kAt, {31}},
          ListSlruRequest{5, kAt},
          ProgressRequest{9, 1 << 30, Lsn(0x16B5A50), "127.0.0.1:5454"},
          BootstrapRequest{6, Lsn(0x16B5A50), "127.0.0.1:5454"},
          BootstrapFilesRequest{7, Lsn(0x16B5A50), {}},
          BootstrapFilesRequest{8, Lsn(0x16B5A50), Bytes(18, std::byte{5})}};
}

BootstrapReply bootstrap_reply() {
  BootstrapReply reply;
  reply.request_id = 9;
  reply.pg_version = 15;
  reply.system_identifier = 0x1122334455667788;
  reply.lsn = Lsn(0x16B5A50);
  reply.prev_record_start = Lsn(0x16B59D8);
  reply.checkpoint.next_full_xid = 733;
  reply.checkpoint.next_oid = 16384;
  reply.control_file = Bytes(64, std::byte{1});
  reply.dirs = {"base/1", "base/5"};
  reply.files = {{"base/1/PG_VERSION", 0600, Bytes(3, std::byte{'1'})}};
  reply.slru_segments = {{{pg::SlruKind::kClog, 0}, 1}};
  reply.is_branch = true;
  return reply;
}

BootstrapFilesReply files_reply() {
  return {5,
          {{"pg_twophase/000002DF", 0600, 0, 3, Bytes(3, std::byte{7})},
           {"pg_logical/mappings/map-5-4eb-0_16B5A50-2f1-2f2", 0600, 16, 20, Bytes(4, std::byte{8})}},
          Bytes(18, std::byte{6})};
}

// Passes each frame through the assembler and returns the complete messages.
std::vector<ServerMessage> received(ByteView frames, ReplyAssembler& assembler) {
  std::vector<ServerMessage> messages;
  while (!frames.empty()) {
    const auto header =
        decode_frame_header(std::span<const std::byte, kFrameHeaderSize>(frames.data(), kFrameHeaderSize));
    auto message = decode_server_message(header->type, frames.subspan(kFrameHeaderSize, header->payload_size));
    EXPECT_TRUE(message.has_value());
    auto whole = assembler.add(std::move(*message));
    EXPECT_TRUE(whole.has_value());
    if (whole && *whole) messages.push_back(std::move(**whole));
    frames = frames.subspan(kFrameHeaderSize + header->payload_size);
  }
  return messages;
}

TEST(PageService, AReplyLongerThanAFrameComesInParts) {
  const Bytes whole = encode(files_reply());
  EXPECT_EQ(*frames_of_reply(whole, 5), whole);
  for (size_t frame_max = 1; frame_max < whole.size(); ++frame_max) {
    const auto frames = frames_of_reply(whole, 5, frame_max);
    ASSERT_TRUE(frames.has_value());
    ReplyAssembler assembler;
    const auto messages = received(*frames, assembler);
    ASSERT_EQ(messages.size(), 1u) << frame_max;
    EXPECT_EQ(std::get<BootstrapFilesReply>(messages[0]), files_reply());
  }
}

TEST(PageService, PartsOfSeveralRepliesMayMix) {
  BootstrapFilesReply other = files_reply();
  other.request_id = 6;
  const Bytes whole = encode(files_reply()), whole_other = encode(other);
  ReplyAssembler assembler;
  for (size_t at = 4; at < whole.size(); ++at) {
    const bool last = at + 1 == whole.size();
    const auto one = assembler.add(ReplyPart{5, last, ByteView(whole).subspan(at, 1)});
    ASSERT_TRUE(one.has_value());
    EXPECT_EQ(one->has_value(), last);
    if (last) {
      EXPECT_EQ(std::get<BootstrapFilesReply>(**one), files_reply());
    }
    const auto between = assembler.add(ErrorReply{7, {ErrorCode::kRedo, "no"}});
    ASSERT_TRUE(between.has_value() && between->has_value());
    const auto two = assembler.add(ReplyPart{6, last, ByteView(whole_other).subspan(at, 1)});
    ASSERT_TRUE(two.has_value());
    if (last) {
      EXPECT_EQ(std::get<BootstrapFilesReply>(**two), other);
    }
  }
  EXPECT_FALSE(assembler.add(ReplyPart{9, true, ByteView(whole).subspan(4)}).has_value())
      << "a part must be rejected if its request ID differs from the reply's";
  const Bytes nested = encode(ReplyPart{5, true, ByteView(whole).subspan(4)});
  EXPECT_FALSE(assembler.add(ReplyPart{5, true, ByteView(nested).subspan(4)}).has_value());
}

// The reply lists four million forks and has 68 MB.
TEST(PageService, AReplyOverTheFrameLimitDoesNotCrash) {
  ListRelsReply reply{3, std::vector<RelSize>(kMaxFrameLength / 17 + 1, {{1663, 5, 16384, pg::Fork::kMain}, 7})};
  const auto frames = frames_of_reply(encode(reply), 3);
  ASSERT_TRUE(frames.has_value());
  ReplyAssembler assembler;
  const auto messages = received(*frames, assembler);
  ASSERT_EQ(messages.size(), 1u);
  EXPECT_EQ(std::get<ListRelsReply>(messages[0]).rels.size(), reply.rels.size());
}

TEST(PageService, APieceLiesInsideItsFile) {
  for (const auto& [offset, file_size] : {std::pair<uint64_t, uint64_t>{0, 2}, {18, 20}, {UINT64_MAX, 20}, {17, 20}}) {
    BootstrapFilesReply reply = files_reply();
    reply.pieces[1].offset = offset;
    reply.pieces[1].file_size = file_size;
    const Bytes frame = encode(reply);
    EXPECT_FALSE(decode_server_message(header_of(frame).type, payload_of(frame)).has_value());
  }
}

TEST(PageService, HelloOfAnEarlierVersionIsRefused) {
  Bytes frame = encode(Hello{});
  frame[kFrameHeaderSize + 4] = std::byte{5};
  const auto decoded = decode_client_message(header_of(frame).type, payload_of(frame));
  ASSERT_FALSE(decoded.has_value());
  EXPECT_TRUE(decoded.error().message.contains("protocol version 5"));
}

TEST(PageService, ClientMessagesSurviveTheTrip) {
  for (const ClientMessage& message : client_messages())
    std::visit([](const auto& m) { expect_client_round_trip(m); }, message);
}

TEST(PageService, ServerMessagesSurviveTheTrip) {
  const HelloAck ack{15, Lsn(0x10)};
  EXPECT_EQ(server_round_trip<HelloAck>(encode(ack)), ack);

  const auto error = server_round_trip<ErrorReply>(encode(ErrorReply{4, {ErrorCode::kFenced, "a later term"}}));
  EXPECT_EQ(error.request_id, 4u);
  EXPECT_EQ(error.error.code, ErrorCode::kFenced);
  EXPECT_EQ(error.error.message, "a later term");

  const RelInfoReply info{5, {10u, std::nullopt, 0u, std::nullopt}};
  EXPECT_EQ(server_round_trip<RelInfoReply>(encode(info)), info);

  const ListRelsReply rels{6, {{{1663, 5, 1259, pg::Fork::kMain}, 14}, {{1663, 5, 1259, pg::Fork::kVm}, 1}}};
  EXPECT_EQ(server_round_trip<ListRelsReply>(encode(rels)), rels);

  const ListSlruReply slrus{7, {{{pg::SlruKind::kClog, 0}, 1}}};
  EXPECT_EQ(server_round_trip<ListSlruReply>(encode(slrus)), slrus);

  EXPECT_EQ(server_round_trip<BootstrapReply>(encode(bootstrap_reply())), bootstrap_reply());

  EXPECT_EQ(server_round_trip<BootstrapFilesReply>(encode(files_reply())), files_reply());

  const Bytes content(9, std::byte{4});
  const Bytes frame = encode(ReplyPart{8, true, content});
  const auto part = server_round_trip<ReplyPart>(frame);
  EXPECT_EQ(part.request_id, 8u);
  EXPECT_TRUE(part.last);
  EXPECT_EQ(Bytes(part.bytes.begin(), part.bytes.end()), content);
}

TEST(PageService, AnErrorForOnePageDoesNotAffectTheOthers) {
  const Bytes page(kPageSize, std::byte{0x5A});
  GetPagesReply reply;
  reply.request_id = 8;
  reply.pages.push_back({std::nullopt, page});
  reply.pages.push_back({Error{ErrorCode::kRedo, "no"}, {}});
  reply.pages.push_back({std::nullopt, page});
  const Bytes frame = encode(reply);
  const auto decoded = server_round_trip<GetPagesReply>(frame);
  ASSERT_EQ(decoded.pages.size(), 3u);
  EXPECT_EQ(Bytes(decoded.pages[2].page.begin(), decoded.pages[2].page.end()), page);
  EXPECT_EQ(decoded.pages[1].error->code, ErrorCode::kRedo);
  EXPECT_EQ(request_id_of(ServerMessage(decoded)), 8u);
}

TEST(PageService, EveryTruncationIsRefusedAndNoFlippedBitCrashes) {
  std::vector<Bytes> frames;
  for (const ClientMessage& message : client_messages())
    frames.push_back(std::visit([](const auto& m) { return encode(m); }, message));
  for (const Bytes& frame : frames) {
    const ByteView payload = payload_of(frame);
    const uint8_t type = header_of(frame).type;
    for (size_t size = 0; size < payload.size(); ++size)
      EXPECT_FALSE(decode_client_message(type, payload.first(size)).has_value()) << int(type) << " cut to " << size;
    for (size_t bit = 0; bit < 8 * payload.size(); ++bit) {
      Bytes damaged(payload.begin(), payload.end());
      damaged[bit / 8] ^= std::byte(1u << (bit % 8));
      (void)decode_client_message(type, damaged);
    }
  }
  for (const Bytes& frame : {encode(bootstrap_reply()), encode(files_reply())}) {
    for (size_t size = 0; size < payload_of(frame).size(); ++size)
      EXPECT_FALSE(decode_server_message(header_of(frame).type, payload_of(frame).first(size)).has_value());
  }
}

TEST(PageService, ABootstrapPathMayNotLeaveTheDataDirectory) {
  for (const char* path : {"../x", "/etc/passwd", "base/../../x", "", "base//1", "base/"}) {
    BootstrapReply reply = bootstrap_reply();
    reply.files[0].path = path;
    const Bytes frame = encode(reply);
    EXPECT_FALSE(decode_server_message(header_of(frame).type, payload_of(frame)).has_value()) << path;
  }
}

TEST(PageService, ProgressMatchesTheGoldenFile) {
  std::ifstream file(source_path("tests/compat/page_service_progress_v6.bin"), std::ios::binary);
  const std::string golden{std::istreambuf_iterator<char>(file), {}};
  const ProgressReply progress{9, Lsn(0x3000), Lsn(0x2000), Lsn(0x1000), 5};
  const Bytes request = encode(ProgressRequest{9, 1 << 30, Lsn(0x4000), "127.0.0.1:5454"}), reply = encode(progress);
  EXPECT_EQ(std::string(as_text(request)) += as_text(reply), golden);
  EXPECT_EQ(server_round_trip<ProgressReply>(reply), progress);
  for (size_t size = 0; size < payload_of(reply).size(); ++size)
    EXPECT_FALSE(decode_server_message(header_of(reply).type, payload_of(reply).first(size)));
}

TEST(PageService, HelloMatchesTheGoldenFile) {
  std::ifstream file(source_path("tests/compat/page_service_hello_v6.bin"), std::ios::binary);
  const std::string golden{std::istreambuf_iterator<char>(file), {}};
  Hello hello{{}, 7, true, {{3, Lsn(0x16B3740)}, {7, Lsn(0x16B5A50)}}, 3, 5};
  hello.timeline.tenant.bytes.fill(0x11);
  hello.timeline.timeline.bytes.fill(0x22);
  const auto decode = [](const Bytes& frame) {
    return decode_client_message(header_of(frame).type, payload_of(frame));
  };
  EXPECT_EQ(as_text(encode(hello)), golden);
  EXPECT_EQ(std::get<Hello>(decode(encode(hello)).value()), hello);
  hello.term = 8;
  EXPECT_FALSE(decode(encode(hello))) << "the history must end in the primary's term";
}

TEST(PageService, ALaterProtocolVersionIsNamed) {
  Bytes frame = encode(Hello{});
  frame[kFrameHeaderSize + 4] = std::byte{kPageServiceVersion + 1};
  auto decoded = decode_client_message(header_of(frame).type, payload_of(frame));
  ASSERT_FALSE(decoded.has_value());
  EXPECT_EQ(decoded.error().code, ErrorCode::kUnsupportedVersion);
}

TEST(PageService, AFrameOfAnotherProtocolIsRefused) {
  const Bytes http(as_bytes("GET / HTTP/1.1").begin(), as_bytes("GET / HTTP/1.1").end());
  EXPECT_FALSE(
      decode_frame_header(std::span<const std::byte, kFrameHeaderSize>(http.data(), kFrameHeaderSize)).has_value());
}

// Checks the hex dump in docs/protocols/page_service.md.
TEST(PageService, TheDocumentedFrameIsWhatWeSend) {
  const Bytes frame =
      encode(GetPagesRequest{3, pg::RelTag{1663, 5, 16384, pg::Fork::kMain}, {Lsn(0x16B5A50), Lsn(0x16B3740)}, {7}});
  std::vector<uint8_t> bytes(frame.size());
  std::memcpy(bytes.data(), frame.data(), frame.size());
  EXPECT_EQ(hex(bytes), "2f000000"
                        "0e"
                        "0300000000000000"
                        "01"
                        "7f060000"
                        "05000000"
                        "00400000"
                        "00"
                        "505a6b0100000000"
                        "40376b0100000000"
                        "01000000"
                        "07000000");
}

}  // namespace
}  // namespace helium::wire
