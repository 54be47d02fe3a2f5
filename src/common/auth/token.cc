#include "common/auth/token.h"

#include <openssl/err.h>
#include <openssl/evp.h>

#include <memory>

#include "common/auth/base64.h"
#include "common/auth/signature.h"
#include "common/base/check.h"

namespace helium::auth {
namespace {

constexpr std::string_view kTokenPrefix = "helium1_", kNodeTokenPrefix = "helium2_";
constexpr size_t kKeyIdSize = 8, kSignedSize = 49, kNodeSignedSize = 57, kSignatureSize = 64;

struct FreeEvp {
  void operator()(EVP_PKEY* key) const { EVP_PKEY_free(key); }
  void operator()(EVP_MD_CTX* context) const { EVP_MD_CTX_free(context); }
};
template <typename T>
using Evp = std::unique_ptr<T, FreeEvp>;

Evp<EVP_PKEY> key_pair(const SecretKey& key) {
  Evp<EVP_PKEY> pair(EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, nullptr, key.bytes.data(), key.bytes.size()));
  CHECK(pair != nullptr);
  return pair;
}

const uint8_t* octets(const void* data) { return static_cast<const uint8_t*>(data); }

std::string_view prefix_for(size_t signed_size) { return signed_size == kSignedSize ? kTokenPrefix : kNodeTokenPrefix; }

std::string signed_part(ByteView fields) { return std::string(prefix_for(fields.size())).append(as_text(fields)); }

std::optional<Bytes> token_bytes(std::string_view token) {
  const size_t signed_size = token.starts_with(kTokenPrefix) ? kSignedSize : kNodeSignedSize;
  if (!token.starts_with(prefix_for(signed_size))) return std::nullopt;
  std::optional<Bytes> bytes = from_base64(token.substr(kTokenPrefix.size()), Base64::kUrl);
  return bytes && bytes->size() == signed_size + kSignatureSize ? bytes : std::nullopt;
}

bool is_valid_signature(const PublicKey& key, std::string_view text, ByteView signature) {
  const Evp<EVP_PKEY> verifier(
      EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, nullptr, key.bytes.data(), key.bytes.size()));
  const Evp<EVP_MD_CTX> context(EVP_MD_CTX_new());
  const bool is_valid =
      verifier && context && EVP_DigestVerifyInit(context.get(), nullptr, nullptr, nullptr, verifier.get()) == 1 &&
      EVP_DigestVerify(context.get(), octets(signature.data()), signature.size(), octets(text.data()), text.size()) ==
          1;
  ERR_clear_error();
  return is_valid;
}

bool is_signed_by(const PublicKey& key, ByteView token) {
  return std::memcmp(key.bytes.data(), token.data(), kKeyIdSize) == 0 &&
         is_valid_signature(key, signed_part(token.first(token.size() - kSignatureSize)), token.last(kSignatureSize));
}

std::array<uint8_t, kSignatureSize> signature_of(const SecretKey& key, std::string_view text) {
  const Evp<EVP_PKEY> pair = key_pair(key);
  const Evp<EVP_MD_CTX> context(EVP_MD_CTX_new());
  std::array<uint8_t, kSignatureSize> signature;
  size_t size = signature.size();
  CHECK(context && EVP_DigestSignInit(context.get(), nullptr, nullptr, nullptr, pair.get()) == 1);
  CHECK(EVP_DigestSign(context.get(), signature.data(), &size, octets(text.data()), text.size()) == 1);
  return signature;
}

}  // namespace

PublicKey SecretKey::public_key() const {
  PublicKey key;
  size_t size = key.bytes.size();
  CHECK(EVP_PKEY_get_raw_public_key(key_pair(*this).get(), key.bytes.data(), &size) == 1);
  return key;
}

std::string sign_token(const SecretKey& key, const Claims& claims) {
  ByteWriter out;
  out.raw(key.public_key().bytes.data(), kKeyIdSize);
  out.u8(static_cast<uint8_t>(claims.role));
  out.u64(claims.number);
  out.raw(std::as_bytes(std::span(claims.timeline.tenant.bytes)));
  out.raw(std::as_bytes(std::span(claims.timeline.timeline.bytes)));
  if (claims.node != 0) out.u64(claims.node);
  const std::string text = signed_part(out.view());
  out.raw(signature_of(key, text).data(), kSignatureSize);
  return text.substr(0, kTokenPrefix.size()) + to_base64(out.view(), Base64::kUrl);
}

std::string sign_message(const SecretKey& key, std::string_view message) {
  const std::array<uint8_t, kSignatureSize> signature = signature_of(key, message);
  return to_base64(std::as_bytes(std::span(signature)));
}

bool is_message_signed_by(const PublicKey& key, std::string_view message, std::string_view signature) {
  const std::optional<Bytes> bytes = from_base64(signature);
  return bytes && bytes->size() == kSignatureSize && is_valid_signature(key, message, *bytes);
}

std::optional<Claims> unverified_claims(std::string_view token) {
  const std::optional<Bytes> bytes = token_bytes(token);
  if (!bytes) return std::nullopt;
  ByteReader in(ByteView(*bytes).subspan(kKeyIdSize));
  Claims claims{static_cast<Role>(in.u8()), in.u64(), {{in.array<16>()}, {in.array<16>()}}};
  if (token.starts_with(kNodeTokenPrefix)) claims.node = in.u64();
  if (claims.role < Role::kControl || claims.role > Role::kOperator) return std::nullopt;
  return claims;
}

std::optional<Claims> verify_token(std::string_view token, std::span<const PublicKey> keys) {
  const std::optional<Bytes> bytes = token_bytes(token);
  for (const PublicKey& key : keys) {
    if (bytes && is_signed_by(key, *bytes)) return unverified_claims(token);
  }
  return std::nullopt;
}

}  // namespace helium::auth
