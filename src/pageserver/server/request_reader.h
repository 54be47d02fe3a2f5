// RequestReader reads the messages of one page service client. One system call receives all messages that have arrived.
//
// next() returns the socket's errors, or kCorrupt for a protocol violation. Not thread safe.

#pragma once

#include "common/auth/channel.h"
#include "common/wire/page_service.h"

namespace helium::pageserver {

class RequestReader {
 public:
  explicit RequestReader(auth::Channel& channel) : channel_(channel) {}

  // Returns true if next() would not block.
  bool has_next() const {
    if (unread_.size() < wire::kFrameHeaderSize) return false;
    const auto header = next_header();
    return !header || unread_.size() >= wire::kFrameHeaderSize + header->payload_size;
  }

  Result<wire::ClientMessage> next() {
    while (!has_next()) HELIUM_TRY(receive_more());
    HELIUM_ASSIGN(const wire::FrameHeader header, next_header());
    const ByteView payload = unread_.subspan(wire::kFrameHeaderSize, header.payload_size);
    unread_ = unread_.subspan(wire::kFrameHeaderSize + header.payload_size);
    return wire::decode_client_message(header.type, payload);
  }

 private:
  // The largest request that is accepted. Valid requests are much smaller.
  static constexpr size_t kMaxPayloadBytes = 64 * 1024;

  Result<wire::FrameHeader> next_header() const {
    HELIUM_ASSIGN(const wire::FrameHeader header, wire::decode_frame_header(unread_.first<wire::kFrameHeaderSize>()));
    if (header.payload_size > kMaxPayloadBytes) return fail(ErrorCode::kCorrupt, "the request is larger than 64 kB");
    return header;
  }
  Status receive_more() {
    if (!unread_.empty()) std::memmove(buffer_.data(), unread_.data(), unread_.size());
    unread_ = ByteView(buffer_).first(unread_.size());
    HELIUM_ASSIGN(const size_t received, channel_.recv_some(MutableByteView(buffer_).subspan(unread_.size())));
    unread_ = ByteView(buffer_).first(unread_.size() + received);
    return {};
  }

  auth::Channel& channel_;
  Bytes buffer_ = Bytes(wire::kFrameHeaderSize + kMaxPayloadBytes);
  ByteView unread_;
};

}  // namespace helium::pageserver
