#include "control/features/backup/state_object.h"

#include <fmt/format.h>
#include <openssl/evp.h>
#include <zstd.h>

#include <charconv>
#include <span>

#include "common/auth/random.h"
#include "common/base/crc32c.h"
#include "common/base/sha256.h"

namespace helium::backup {
namespace {

constexpr std::string_view kStateMagic = "HLMSTATE";
constexpr uint32_t kStateObjectVersion = 1;
constexpr size_t kNonceSize = 12, kTagSize = 16, kCrcSize = 4;
constexpr size_t kHeaderSize = kStateMagic.size() + 4 + 8 + 8 + 8 + kNonceSize;
static_assert(kHeaderSize == 48, "stored since format version 1");
constexpr uint64_t kTextSizeMax = uint64_t{1} << 30;
constexpr int kCompressionLevel = 3;

enum class Direction { kDecrypt = 0, kEncrypt = 1 };  // The values are OpenSSL's.

std::string name_text(const StateObjectName& name) {
  return fmt::format("{:08x}-{:016x}.{}", name.incarnation, name.sequence, name.is_full ? "full" : "diff");
}

// Encrypts or decrypts `object` in place. It holds the header, the text and the tag.
bool apply_cipher(Direction direction, const ClusterKey& key, const StateObjectName& name, MutableByteView object) {
  const std::unique_ptr<EVP_CIPHER_CTX, void (*)(EVP_CIPHER_CTX*)> owner(EVP_CIPHER_CTX_new(), EVP_CIPHER_CTX_free);
  EVP_CIPHER_CTX* cipher = owner.get();
  const Sha256::Digest derived = hmac_sha256(std::as_bytes(std::span(key.secret)), {as_bytes("helium state backup 1")});
  const std::string store_key = state_object_key(key.cluster_id, name);
  const int size = static_cast<int>(object.size() - kHeaderSize - kTagSize);
  auto* header = reinterpret_cast<uint8_t*>(object.data());
  uint8_t *text = header + kHeaderSize, *tag = text + size;
  const bool encrypts = direction == Direction::kEncrypt;
  int length = 0;
  return cipher != nullptr &&
         EVP_CipherInit(cipher, EVP_aes_256_gcm(), reinterpret_cast<const uint8_t*>(derived.data()), text - kNonceSize,
                        static_cast<int>(direction)) == 1 &&
         EVP_CipherUpdate(cipher, nullptr, &length, header, kHeaderSize) == 1 &&
         EVP_CipherUpdate(cipher, nullptr, &length, reinterpret_cast<const uint8_t*>(store_key.data()),
                          static_cast<int>(store_key.size())) == 1 &&
         EVP_CipherUpdate(cipher, text, &length, text, size) == 1 &&
         (encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_GCM_SET_TAG, kTagSize, tag) == 1) &&
         EVP_CipherFinal_ex(cipher, tag, &length) == 1 &&
         (!encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_GCM_GET_TAG, kTagSize, tag) == 1);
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
  bytes.insert(bytes.end(), compressed_.begin(), compressed_.end());
  bytes.resize(bytes.size() + kTagSize + kCrcSize);
  const MutableByteView checked = MutableByteView(bytes).first(bytes.size() - kCrcSize);
  if (!apply_cipher(Direction::kEncrypt, key, name, checked))
    return fail(ErrorCode::kInternal, "could not encrypt the state with OpenSSL");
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
  Bytes plain(checked.begin(), checked.end());
  if (!apply_cipher(Direction::kDecrypt, key, name, plain))
    return fail(ErrorCode::kInvalid, "the key does not decrypt the object",
                "Use the key that 'helium cluster key' printed for this cluster.");
  object.text.resize(text_size);
  if (ZSTD_decompress(object.text.data(), text_size, plain.data() + kHeaderSize,
                      plain.size() - kHeaderSize - kTagSize) != text_size)
    return fail(ErrorCode::kCorrupt, "the object's text cannot be decompressed");
  return object;
}

}  // namespace helium::backup
