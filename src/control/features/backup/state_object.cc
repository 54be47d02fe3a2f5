#include "control/features/backup/state_object.h"

#include <fmt/format.h>
#include <zstd.h>

#include <charconv>
#include <span>

#include "common/auth/random.h"
#include "common/base/crc32c.h"
#include "common/base/sha256.h"
#include "common/object_store/encryption/aes_gcm.h"

namespace helium::backup {
namespace {

constexpr std::string_view kStateMagic = "HLMSTATE";
constexpr uint32_t kStateObjectVersion = 1;
constexpr size_t kNonceSize = AesGcm::kNonceBytes, kTagSize = AesGcm::kTagBytes, kCrcSize = 4;
constexpr size_t kHeaderSize = kStateMagic.size() + 4 + 8 + 8 + 8 + kNonceSize;
static_assert(kHeaderSize == 48, "stored since format version 1");
constexpr uint64_t kTextSizeMax = uint64_t{1} << 30;
constexpr int kCompressionLevel = 3;

std::string name_text(const StateObjectName& name) {
  return fmt::format("{:08x}-{:016x}.{}", name.incarnation, name.sequence, name.is_full ? "full" : "diff");
}

AesGcm state_cipher(const ClusterKey& key) {
  return AesGcm(hmac_sha256(std::as_bytes(std::span(key.secret)), {as_bytes("helium state backup 1")}));
}

}  // namespace

std::string state_object_key(std::string_view cluster_id, const StateObjectName& name) {
  return fmt::format("{}{}/{}", kStatePrefix, cluster_id, name_text(name));
}

std::optional<StateObjectName> parse_state_object_name(std::string_view text) {
  if (text.size() != name_text({}).size()) return std::nullopt;
  StateObjectName name{.is_full = text.ends_with(".full")};
  std::from_chars(text.data(), text.data() + 8, name.incarnation, 16);
  std::from_chars(text.data() + 9, text.data() + 25, name.sequence, 16);
  return name_text(name) == text ? std::optional(name) : std::nullopt;
}

StateObjectEncoder::StateObjectEncoder() : context_(ZSTD_createCCtx(), ZSTD_freeCCtx) {
  CHECK(context_ != nullptr);
  ZSTD_CCtx_setParameter(context_.get(), ZSTD_c_compressionLevel, kCompressionLevel);
}

void StateObjectEncoder::compress(std::string_view text, bool is_last) {
  text_size_ += text.size();
  ZSTD_inBuffer in{text.data(), text.size(), 0};
  while (error_ == nullptr) {
    std::byte buffer[4096];
    ZSTD_outBuffer out{buffer, sizeof buffer, 0};
    const size_t remaining = ZSTD_compressStream2(context_.get(), &out, &in, is_last ? ZSTD_e_end : ZSTD_e_continue);
    if (ZSTD_isError(remaining)) error_ = ZSTD_getErrorName(remaining);
    compressed_.insert(compressed_.end(), buffer, buffer + out.pos);
    if (is_last ? remaining == 0 : in.pos == in.size) return;
  }
}

Result<Bytes> StateObjectEncoder::finish(const ClusterKey& key, const StateObjectName& name, uint64_t base_sequence,
                                         state::UnixMillis time) {
  compress("", /*is_last=*/true);
  if (error_ != nullptr) return fail(ErrorCode::kInternal, fmt::format("could not compress the state: {}", error_));
  if (text_size_ > kTextSizeMax) return fail(ErrorCode::kInvalid, "the control plane's state is larger than 1 GiB");
  ByteWriter header;
  header.raw(as_bytes(kStateMagic));
  header.u32(kStateObjectVersion);
  header.u64(base_sequence);
  header.u64(static_cast<uint64_t>(time));
  header.u64(text_size_);
  header.raw(auth::random_bytes(kNonceSize));
  Bytes bytes = header.take();
  bytes.resize(kHeaderSize + compressed_.size() + kTagSize + kCrcSize);
  const MutableByteView checked = MutableByteView(bytes).first(bytes.size() - kCrcSize);
  const ByteView header_bytes = checked.first(kHeaderSize);
  state_cipher(key).encrypt(header_bytes.last(kNonceSize),
                            {header_bytes, as_bytes(state_object_key(key.cluster_id, name))}, compressed_,
                            checked.subspan(kHeaderSize));
  store<uint32_t>(bytes.data() + checked.size(), crc32c(checked));
  return bytes;
}

Result<StateObject> decode_state_object(const ClusterKey& key, const StateObjectName& name, ByteView bytes) {
  ByteReader header(bytes);
  if (bytes.size() < kHeaderSize + kTagSize + kCrcSize || as_text(header.raw(kStateMagic.size())) != kStateMagic)
    return fail(ErrorCode::kCorrupt, "the object is too short, or is not a copy of the state");
  const ByteView checked = bytes.first(bytes.size() - kCrcSize);
  if (load<uint32_t>(bytes.data() + checked.size()) != crc32c(checked))
    return fail(ErrorCode::kCorrupt, "the object's checksum is wrong");
  if (const uint32_t version = header.u32(); version != kStateObjectVersion)
    return fail(ErrorCode::kUnsupportedVersion,
                fmt::format("the object has format version {}, which is too new", version),
                "Use the release of Helium that wrote it.");
  StateObject object;
  object.base_sequence = header.u64();
  object.time = static_cast<state::UnixMillis>(header.u64());
  const uint64_t text_size = header.u64();
  if (text_size > kTextSizeMax || checked.size() > 2 * kTextSizeMax - 1)
    return fail(ErrorCode::kCorrupt, "the object is too large");
  Bytes compressed(checked.size() - kHeaderSize - kTagSize);
  if (!state_cipher(key).decrypt(header.raw(kNonceSize),
                                 {checked.first(kHeaderSize), as_bytes(state_object_key(key.cluster_id, name))},
                                 checked.subspan(kHeaderSize), compressed))
    return fail(ErrorCode::kInvalid, "the key does not decrypt the object",
                "Use the key that 'helium cluster key' printed for this cluster. If a rotation of that key was not "
                "finished, try both the previous key and the new one.");
  object.text.resize(text_size);
  if (ZSTD_decompress(object.text.data(), text_size, compressed.data(), compressed.size()) != text_size)
    return fail(ErrorCode::kCorrupt, "the object's text cannot be decompressed");
  return object;
}

}  // namespace helium::backup
