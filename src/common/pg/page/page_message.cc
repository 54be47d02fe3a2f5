#include "common/pg/page/page_message.h"

#include <algorithm>

namespace helium::pg {
namespace {

constexpr uint8_t kPageMessageVersion = 1;
constexpr size_t kLineBytes = 64;
constexpr size_t kLines = kBlockSize / kLineBytes;
constexpr size_t kLineBitsAt = kPageMessageHead - kLines / 8;

std::byte line_bit(size_t line) { return std::byte{1} << line % 8; }

Sha256::Digest page_message_code(const AuxiliaryKey& key, ByteView signed_part) {
  return auxiliary_code(key, as_bytes(kPageMessagePrefix), signed_part);
}

}  // namespace

EncodedPageMessage encode_page_message(const PageMessage& message, const AuxiliaryKey& key) {
  EncodedPageMessage out{};
  std::byte* const payload = out.bytes.data() + kPageMessagePayloadAt;
  store(payload, kPageMessageVersion);
  store(payload + 1, static_cast<uint8_t>(message.rel.forknum));
  store(payload + 2, message.rel.spcnode);
  store(payload + 6, message.rel.dbnode);
  store(payload + 10, message.rel.relnode);
  store(payload + 14, message.blkno);
  store(payload + 18, message.copied_lsn.bytes());
  size_t size = kPageMessageHead;
  for (size_t line = 0; line < kLines; ++line) {
    const ByteView bytes = ByteView(message.page).subspan(line * kLineBytes, kLineBytes);
    if (std::ranges::all_of(bytes, [](std::byte each) { return each == std::byte{0}; })) continue;
    payload[kLineBitsAt + line / 8] |= line_bit(line);
    std::ranges::copy(bytes, payload + size);
    size += kLineBytes;
  }
  std::ranges::copy(page_message_code(key, {payload, size}), payload + size);
  size += Sha256::kSize;
  std::ranges::copy(logical_message_head(kPageMessagePrefix.size() + 1, size), out.bytes.data());
  std::ranges::copy(as_bytes(kPageMessagePrefix), out.bytes.data() + kLogicalMessageHead);
  out.size = kPageMessagePayloadAt + size;
  return out;
}

AuxiliaryVerdict decode_page_message(ByteView payload, const AuxiliaryKey& key, PageMessage& message) {
  ByteReader in(payload);
  const uint8_t version = in.u8(), fork = in.u8();
  message.rel = {in.u32(), in.u32(), in.u32(), static_cast<Fork>(fork)};
  message.blkno = in.u32();
  message.copied_lsn = in.lsn();
  const ByteView bits = in.raw(kLines / 8);
  message.page = {};
  for (size_t line = 0; line < kLines && !in.failed(); ++line)
    if ((bits[line / 8] & line_bit(line)) != std::byte{0}) std::ranges::copy(in.raw(kLineBytes), &message.page[line * kLineBytes]);
  const ByteView code = in.raw(Sha256::kSize);
  if (!in.done() || version != kPageMessageVersion || fork >= kForkCount || message.blkno == UINT32_MAX)
    return AuxiliaryVerdict::kMalformed;
  const bool is_signed = equal_secrets(code, page_message_code(key, payload.first(payload.size() - code.size())));
  return is_signed ? AuxiliaryVerdict::kGood : AuxiliaryVerdict::kForged;
}

}  // namespace helium::pg
