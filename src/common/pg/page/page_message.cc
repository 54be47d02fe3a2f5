#include "common/pg/page/page_message.h"

#include <algorithm>

namespace helium::pg {
namespace {

constexpr uint8_t kPageMessageVersion = 1;
constexpr size_t kChunkBytes = 64;
constexpr size_t kChunkCount = kBlockSize / kChunkBytes;
constexpr size_t kChunkBitmapAt = kPageMessageHeaderSize - kChunkCount / 8;

std::byte chunk_bit(size_t chunk) { return std::byte{1} << chunk % 8; }

Sha256::Digest page_message_hmac(const AuxiliaryKey& key, ByteView signed_part) {
  return auxiliary_hmac(key, as_bytes(kPageMessagePrefix), signed_part);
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
  size_t size = kPageMessageHeaderSize;
  for (size_t chunk = 0; chunk < kChunkCount; ++chunk) {
    const ByteView bytes = ByteView(message.page).subspan(chunk * kChunkBytes, kChunkBytes);
    if (std::ranges::all_of(bytes, [](std::byte each) { return each == std::byte{0}; })) continue;
    payload[kChunkBitmapAt + chunk / 8] |= chunk_bit(chunk);
    std::ranges::copy(bytes, payload + size);
    size += kChunkBytes;
  }
  std::ranges::copy(page_message_hmac(key, {payload, size}), payload + size);
  size += Sha256::kSize;
  std::ranges::copy(logical_message_header(kPageMessagePrefix.size() + 1, size), out.bytes.data());
  std::ranges::copy(as_bytes(kPageMessagePrefix), out.bytes.data() + kLogicalMessageHeaderSize);
  out.size = kPageMessagePayloadAt + size;
  return out;
}

AuxiliaryDecodeStatus decode_page_message(ByteView payload, const AuxiliaryKey& key, PageMessage& message) {
  ByteReader in(payload);
  const uint8_t version = in.u8(), fork = in.u8();
  message.rel = {in.u32(), in.u32(), in.u32(), static_cast<Fork>(fork)};
  message.blkno = in.u32();
  message.copied_lsn = in.lsn();
  const ByteView bits = in.raw(kChunkCount / 8);
  message.page = {};
  for (size_t chunk = 0; chunk < kChunkCount && !in.failed(); ++chunk)
    if ((bits[chunk / 8] & chunk_bit(chunk)) != std::byte{0})
      std::ranges::copy(in.raw(kChunkBytes), &message.page[chunk * kChunkBytes]);
  const ByteView hmac = in.raw(Sha256::kSize);
  if (!in.done() || version != kPageMessageVersion || fork >= kForkCount || message.blkno == UINT32_MAX)
    return AuxiliaryDecodeStatus::kMalformed;
  const bool is_signed = equal_secrets(hmac, page_message_hmac(key, payload.first(payload.size() - hmac.size())));
  return is_signed ? AuxiliaryDecodeStatus::kValid : AuxiliaryDecodeStatus::kForged;
}

}  // namespace helium::pg
