// The server side of WebSocket framing, for a connection that carries a byte stream. Message boundaries are ignored,
// and no extension is negotiated.
//
// The decoder works in place and buffers no data frame, so an idle connection needs no buffer and a frame may have any
// size. There is no I/O here, and all input is untrusted.
// Source: RFC 6455, sections 4.2 and 5.

#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

namespace helium::proxy {

enum class FrameType : uint8_t { kContinuation = 0, kText = 1, kBinary = 2, kClose = 8, kPing = 9, kPong = 10 };

// Returns the value of Sec-WebSocket-Accept for a client's Sec-WebSocket-Key.
std::string websocket_accept(std::string_view key);
std::string encode_frame(FrameType type, std::string_view payload);

class FrameDecoder {
 public:
  // Moves the unmasked payload of the binary frames in `bytes` to its start, and returns the size of that payload.
  size_t decode(std::span<char> bytes);
  // True after a Close frame, a text frame or a violation of the protocol. All further input is ignored.
  bool has_ended() const { return has_ended_; }
  // Returns the Close frame with which the server ends the connection. Its status code reports any violation.
  std::string close_frame() const;
  // Returns the Pong frame for the latest Ping that has none yet.
  std::optional<std::string> take_pong();

 private:
  size_t header_size() const;
  void begin_frame();
  void end_frame();
  void end(uint16_t status);

  std::array<uint8_t, 14> header_{};
  uint8_t header_bytes_ = 0;
  bool in_payload_ = false;
  bool in_message_ = false;  // the last data frame was not the final one of its message
  bool has_ended_ = false;
  FrameType type_{};
  uint16_t status_ = 1000;
  uint64_t payload_size_ = 0, position_ = 0;
  std::string control_payload_;
  std::optional<std::string> pong_;
};

}  // namespace helium::proxy
