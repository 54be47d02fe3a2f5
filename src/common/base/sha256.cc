// Sha256 uses the SHA256_* functions, which OpenSSL 3 deprecates in favor of EVP. The first EVP call of a process takes
// about 2 ms to load the providers, which would delay every command and every start of an endpoint, because each of
// them hashes its token.
#define OPENSSL_SUPPRESS_DEPRECATED

#include "common/base/sha256.h"

#include <openssl/core_names.h>
#include <openssl/evp.h>
#include <openssl/kdf.h>
#include <openssl/sha.h>

#include <memory>
#include <new>

#include "common/base/check.h"

namespace helium {
namespace {

SHA256_CTX* sha256_context(std::byte* storage) { return std::launder(reinterpret_cast<SHA256_CTX*>(storage)); }

// Never returns null, which OpenSSL would take for a missing argument instead of an empty one.
unsigned char* openssl_bytes(ByteView bytes) {
  static unsigned char empty;
  return bytes.empty() ? &empty : reinterpret_cast<unsigned char*>(const_cast<std::byte*>(bytes.data()));
}

}  // namespace

Sha256::Sha256() {
  static_assert(sizeof(SHA256_CTX) <= sizeof(context_) && alignof(SHA256_CTX) <= alignof(Sha256));
  CHECK(SHA256_Init(new (context_) SHA256_CTX) == 1);
}

Sha256& Sha256::add(ByteView bytes) {
  CHECK(SHA256_Update(sha256_context(context_), bytes.data(), bytes.size()) == 1);
  return *this;
}

Sha256::Digest Sha256::finish() {
  Digest digest{};
  CHECK(SHA256_Final(openssl_bytes(digest), sha256_context(context_)) == 1);
  return digest;
}

Sha256::Digest hmac_sha256(ByteView key, std::initializer_list<ByteView> parts) {
  static EVP_MAC* const algorithm = EVP_MAC_fetch(nullptr, OSSL_MAC_NAME_HMAC, nullptr);
  CHECK(algorithm != nullptr);
  const std::unique_ptr<EVP_MAC_CTX, decltype(&EVP_MAC_CTX_free)> context(EVP_MAC_CTX_new(algorithm), EVP_MAC_CTX_free);
  char digest_name[] = "SHA256";
  const OSSL_PARAM parameters[] = {OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_DIGEST, digest_name, 0),
                                   OSSL_PARAM_construct_end()};
  CHECK(context && EVP_MAC_init(context.get(), openssl_bytes(key), key.size(), parameters) == 1);
  for (const ByteView part : parts) CHECK(EVP_MAC_update(context.get(), openssl_bytes(part), part.size()) == 1);
  Sha256::Digest code{};
  size_t size = 0;
  CHECK(EVP_MAC_final(context.get(), openssl_bytes(code), &size, code.size()) == 1);
  return code;
}

// PKCS5_PBKDF2_HMAC() would be shorter, but it fails for more than INT_MAX iterations, which a tenant can choose.
Sha256::Digest pbkdf2_sha256(ByteView password, ByteView salt, uint32_t iterations) {
  static EVP_KDF* const algorithm = EVP_KDF_fetch(nullptr, OSSL_KDF_NAME_PBKDF2, nullptr);
  CHECK(algorithm != nullptr);
  const std::unique_ptr<EVP_KDF_CTX, decltype(&EVP_KDF_CTX_free)> context(EVP_KDF_CTX_new(algorithm), EVP_KDF_CTX_free);
  char digest_name[] = "SHA256";
  int allow_short_inputs = 1;
  const OSSL_PARAM parameters[] = {
      OSSL_PARAM_construct_utf8_string(OSSL_KDF_PARAM_DIGEST, digest_name, 0),
      OSSL_PARAM_construct_int(OSSL_KDF_PARAM_PKCS5, &allow_short_inputs),
      OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_PASSWORD, openssl_bytes(password), password.size()),
      OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_SALT, openssl_bytes(salt), salt.size()),
      OSSL_PARAM_construct_uint32(OSSL_KDF_PARAM_ITER, &iterations),
      OSSL_PARAM_construct_end()};
  Sha256::Digest key{};
  CHECK(context && EVP_KDF_derive(context.get(), openssl_bytes(key), key.size(), parameters) == 1);
  return key;
}

}  // namespace helium
