#include "common/object_store/encryption/frames.h"

#include <fmt/format.h>
#include <openssl/rand.h>

#include <algorithm>

#include "common/base/check.h"
#include "common/base/crc32c.h"
#include "common/base/sha256.h"

namespace helium {
namespace {

constexpr size_t kFrameKeyIdAt = 4, kFrameSaltAt = 12, kFrameChecksumAt = 36;

uint32_t frame_header_checksum(std::string_view binding, ByteView header) {
  return crc32c(as_bytes(std::string(as_text(header.first(kFrameChecksumAt))).append(binding)));
}

using FrameHeaderBytes = std::array<std::byte, kFrameHeaderBytes>;

FrameHeaderBytes new_frame_header(uint64_t key_id, std::string_view binding) {
  FrameHeaderBytes header{};
  std::ranges::copy(as_bytes(kFrameMagic), header.begin());
  store<uint64_t>(&header[kFrameKeyIdAt], key_id);
  fill_with_random_bytes(MutableByteView(header).subspan(kFrameSaltAt, kFrameChecksumAt - kFrameSaltAt));
  store<uint32_t>(&header[kFrameChecksumAt], frame_header_checksum(binding, header));
  return header;
}

std::array<std::byte, AesGcm::kNonceBytes> frame_nonce(uint64_t number) {
  std::array<std::byte, AesGcm::kNonceBytes> nonce{};
  store<uint64_t>(nonce.data(), number);
  return nonce;
}

std::unexpected<Error> object_is_cut() { return fail(ErrorCode::kCorrupt, "the encrypted object is truncated"); }

}  // namespace

void fill_with_random_bytes(MutableByteView to) {
  CHECK(RAND_priv_bytes(reinterpret_cast<uint8_t*>(to.data()), static_cast<int>(to.size())) == 1);
}

uint64_t encrypted_size(uint64_t content_bytes) {
  return content_bytes + (content_bytes / kFrameContentBytes + 1) * kFrameOverheadBytes;
}

uint64_t decrypted_size(uint64_t stored_bytes) {
  if (stored_bytes % kFullFrameBytes < kFrameOverheadBytes) return stored_bytes;
  return stored_bytes - (stored_bytes / kFullFrameBytes + 1) * kFrameOverheadBytes;
}

Result<uint64_t> frame_key_id(std::string_view binding, ByteView frames) {
  if (frames.size() < kFrameHeaderBytes) return object_is_cut();
  if (load<uint32_t>(&frames[kFrameChecksumAt]) != frame_header_checksum(binding, frames))
    return fail(ErrorCode::kCorrupt, "the object is damaged, is not encrypted, or was written under another name");
  if (!as_text(frames).starts_with(kFrameMagic))
    return fail(ErrorCode::kUnsupportedVersion, "the object was encrypted by a newer version of Helium");
  return load<uint64_t>(&frames[kFrameKeyIdAt]);
}

FrameCipher::FrameCipher(const EncryptionKey& key, std::string_view binding, ByteView frames)
    : header_(frames.empty() ? new_frame_header(key.id, binding) : load<FrameHeaderBytes>(frames.data())),
      // This is HKDF with one block of output. The whole header is its salt, so the tags cover the header too.
      cipher_(hmac_sha256(hmac_sha256(header_, {key.secret}), {as_bytes(binding), as_bytes("\x01")})) {}

void FrameCipher::encrypt(uint64_t number, ByteView content, MutableByteView frame) {
  CHECK(content.size() <= kFrameContentBytes && frame.size() == content.size() + kFrameOverheadBytes);
  std::ranges::copy(header_, frame.begin());
  cipher_.encrypt(frame_nonce(number), {}, content, frame.subspan(kFrameHeaderBytes));
}

Status FrameCipher::decrypt(uint64_t number, ByteView frames, size_t offset, MutableByteView to) {
  Bytes buffer;  // Receives a frame of which the caller needs only a part.
  for (; !frames.empty(); ++number) {
    const ByteView frame = frames.first(std::min(frames.size(), kFullFrameBytes));
    frames = frames.subspan(frame.size());
    if (frame.size() < kFrameOverheadBytes) return object_is_cut();
    const size_t size = frame.size() - kFrameOverheadBytes, skipped = std::min(offset, size);
    const MutableByteView part = to.first(std::min(to.size(), size - skipped));
    const bool is_whole = part.size() == size;
    if (!is_whole) buffer.resize(size);
    if (!std::ranges::equal(frame.first(kFrameHeaderBytes), header_) ||
        !cipher_.decrypt(frame_nonce(number), {}, frame.subspan(kFrameHeaderBytes), is_whole ? part : buffer)) {
      std::ranges::fill(part, std::byte{0});
      return fail(ErrorCode::kCorrupt,
                  fmt::format("frame {} of the encrypted object was changed or truncated", number));
    }
    if (!is_whole) std::copy_n(buffer.data() + skipped, part.size(), part.data());
    offset -= skipped;
    to = to.subspan(part.size());
  }
  if (offset == 0 && to.empty()) return {};
  return fail(ErrorCode::kTruncated, "the range extends past the end of the object");
}

Bytes encrypt_object(const EncryptionKey& key, std::string_view binding, ByteView content) {
  FrameCipher cipher(key, binding);
  Bytes object(encrypted_size(content.size()));
  for (uint64_t number = 0; number * kFullFrameBytes < object.size(); ++number) {
    const ByteView part = content.first(std::min(content.size(), kFrameContentBytes));
    cipher.encrypt(number, part,
                   MutableByteView(object).subspan(number * kFullFrameBytes, part.size() + kFrameOverheadBytes));
    content = content.subspan(part.size());
  }
  return object;
}

Result<Bytes> decrypt_object(const EncryptionKey& key, std::string_view binding, ByteView object) {
  HELIUM_TRY(frame_key_id(binding, object));
  if (object.size() % kFullFrameBytes < kFrameOverheadBytes) return object_is_cut();
  Bytes content(decrypted_size(object.size()));
  HELIUM_TRY(FrameCipher(key, binding, object).decrypt(0, object, 0, content));
  return content;
}

}  // namespace helium
