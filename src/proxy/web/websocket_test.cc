#include "proxy/web/websocket.h"

#include <gtest/gtest.h>

#include <string>

namespace helium::proxy {
namespace {

using namespace std::string_literals;

// The masked payload "Hello" of RFC 6455, section 5.7, after the frame's first byte.
const std::string kMaskedHello = "\x85\x37\xfa\x21\x3d\x7f\x9f\x4d\x51\x58";

std::string decode_in_parts(FrameDecoder& decoder, const std::string& bytes, size_t part_size) {
  std::string payload;
  for (size_t at = 0; at < bytes.size(); at += part_size) {
    std::string part = bytes.substr(at, part_size);
    payload.append(part.data(), decoder.decode(part));
  }
  return payload;
}

TEST(WebSocket, DecodesFragmentsWithAPingBetweenThemFromPartsOfAnySize) {
  const std::string bytes = "\x02" + kMaskedHello + "\x89" + kMaskedHello + "\x80\xfe\0\1\0\0\0\0!"s;
  for (size_t part_size = 1; part_size <= bytes.size(); ++part_size) {
    FrameDecoder decoder;
    EXPECT_EQ(decode_in_parts(decoder, bytes, part_size), "Hello!");
    EXPECT_EQ(decoder.take_pong(), "\x8a\x05Hello");
    EXPECT_FALSE(decoder.take_pong() || decoder.has_ended());
  }
}

TEST(WebSocket, EndsAtAViolationAndReportsItInTheCloseFrame) {
  for (const std::string& bytes :
       {"\x82\x05Hello"s, "\x80" + kMaskedHello, "\xc2" + kMaskedHello, "\x83" + kMaskedHello, "\x09" + kMaskedHello,
        "\x8b" + kMaskedHello, "\x89\xfe\1\0\0\0\0\0"s}) {
    FrameDecoder decoder;
    EXPECT_EQ(decode_in_parts(decoder, bytes + "\x82" + kMaskedHello, 100), "");
    EXPECT_EQ(decoder.close_frame(), "\x88\x02\x03\xea");
  }
}

TEST(WebSocket, EncodesTheShortestLength) {
  EXPECT_TRUE(encode_frame(FrameType::kBinary, std::string(125, 'x')).starts_with("\x82\x7dx"));
  EXPECT_TRUE(encode_frame(FrameType::kBinary, std::string(126, 'x')).starts_with("\x82\x7e\0\x7ex"s));
  EXPECT_TRUE(encode_frame(FrameType::kBinary, std::string(65536, 'x')).starts_with("\x82\x7f\0\0\0\0\0\1\0\0x"s));
}

}  // namespace
}  // namespace helium::proxy
