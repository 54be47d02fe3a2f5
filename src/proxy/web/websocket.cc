#include "proxy/web/websocket.h"

#include <openssl/evp.h>

#include <algorithm>
#include <utility>

#include "common/auth/base64.h"
#include "common/base/bytes.h"

namespace helium::proxy {
namespace {

constexpr uint16_t kCloseNormal = 1000, kCloseProtocolError = 1002, kCloseUnsupportedData = 1003;
constexpr uint8_t kFinalBit = 0x80, kReservedBits = 0x70, kMaskBit = 0x80, kControlBit = 0x08;
// Values of the 7-bit length, which announce a length of 16 or 64 bits.
constexpr uint8_t kLength16 = 126, kLength64 = 127;
constexpr size_t kMaskBytes = 4;

bool is_control(FrameType type) { return (std::to_underlying(type) & kControlBit) != 0; }

}  // namespace

std::string websocket_accept(std::string_view key) {
  const std::string text = std::string(key) + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
  std::array<std::byte, 20> digest{};
  EVP_Digest(text.data(), text.size(), reinterpret_cast<uint8_t*>(digest.data()), nullptr, EVP_sha1(), nullptr);
  return auth::to_base64(digest);
}

std::string encode_frame(FrameType type, std::string_view payload) {
  const uint64_t size = payload.size();
  const int length_bytes = size < kLength16 ? 0 : size <= UINT16_MAX ? 2 : 8;
  std::string frame;
  frame.reserve(10 + size);
  frame += static_cast<char>(kFinalBit | std::to_underlying(type));
  frame += static_cast<char>(length_bytes == 0 ? size : length_bytes == 2 ? kLength16 : kLength64);
  for (int byte = length_bytes - 1; byte >= 0; --byte) frame += static_cast<char>(size >> (8 * byte));
  frame += payload;
  return frame;
}

size_t FrameDecoder::header_size() const {
  const uint8_t length = header_[1] & 0x7f;
  return 2 + (length == kLength16 ? 2 : length == kLength64 ? 8 : 0) + kMaskBytes;
}

size_t FrameDecoder::decode(std::span<char> bytes) {
  size_t size = 0;
  for (size_t at = 0; at < bytes.size() && !has_ended_;) {
    if (!in_payload_) {
      header_[header_bytes_++] = static_cast<uint8_t>(bytes[at++]);
      if (header_bytes_ == 2 && (header_[1] & kMaskBit) == 0) end(kCloseProtocolError);
      if (header_bytes_ > 2 && header_bytes_ == header_size()) begin_frame();
    } else {
      const uint8_t* const mask = &header_[header_size() - kMaskBytes];
      for (size_t count = std::min<uint64_t>(payload_size_ - position_, bytes.size() - at); count > 0; --count) {
        const char byte = static_cast<char>(bytes[at++] ^ mask[position_++ % kMaskBytes]);
        if (is_control(type_))
          control_payload_ += byte;
        else
          bytes[size++] = byte;
      }
    }
    if (in_payload_ && position_ == payload_size_) end_frame();
  }
  return size;
}

void FrameDecoder::begin_frame() {
  using enum FrameType;
  const bool is_final = (header_[0] & kFinalBit) != 0;
  type_ = static_cast<FrameType>(header_[0] & 0x0f);
  const size_t length_end = header_size() - kMaskBytes;
  payload_size_ = length_end == 2 ? header_[1] & 0x7f : 0;
  for (size_t at = 2; at < length_end; ++at) payload_size_ = payload_size_ << 8 | header_[at];
  position_ = 0;

  if (type_ == kText) return end(kCloseUnsupportedData);
  const bool is_valid = is_control(type_) ? type_ <= kPong && is_final && payload_size_ < kLength16
                                          : type_ == (in_message_ ? kContinuation : kBinary);
  if (!is_valid || (header_[0] & kReservedBits) != 0) return end(kCloseProtocolError);
  if (!is_control(type_)) in_message_ = !is_final;
  in_payload_ = true;
}

void FrameDecoder::end_frame() {
  if (type_ == FrameType::kPing) pong_ = encode_frame(FrameType::kPong, control_payload_);
  if (type_ == FrameType::kClose) end(kCloseNormal);
  control_payload_.clear();
  in_payload_ = false;
  header_bytes_ = 0;
}

void FrameDecoder::end(uint16_t status) {
  has_ended_ = true;
  status_ = status;
}

std::string FrameDecoder::close_frame() const {
  const char status[] = {static_cast<char>(status_ >> 8), static_cast<char>(status_)};
  return encode_frame(FrameType::kClose, {status, sizeof(status)});
}

std::optional<std::string> FrameDecoder::take_pong() { return std::exchange(pong_, std::nullopt); }

}  // namespace helium::proxy
