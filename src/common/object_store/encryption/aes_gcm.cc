#include "common/object_store/encryption/aes_gcm.h"

#include <openssl/evp.h>

#include <array>
#include <climits>

#include "common/base/check.h"

namespace helium {
namespace {

const uint8_t* cipher_input(ByteView bytes) { return reinterpret_cast<const uint8_t*>(bytes.data()); }

// OpenSSL takes `from` for associated data if `to` is null.
void update_cipher(EVP_CIPHER_CTX* cipher, ByteView from, std::byte* to) {
  if (from.empty()) return;
  CHECK(from.size() <= INT_MAX);
  int length = 0;
  CHECK(EVP_CipherUpdate(cipher, reinterpret_cast<uint8_t*>(to), &length, cipher_input(from),
                         static_cast<int>(from.size())) == 1);
}

}  // namespace

AesGcm::AesGcm(ByteView key) : context_(EVP_CIPHER_CTX_new(), EVP_CIPHER_CTX_free) {
  CHECK(key.size() == kKeyBytes);
  CHECK(context_ != nullptr);
  CHECK(EVP_EncryptInit_ex(context_.get(), EVP_aes_256_gcm(), nullptr, cipher_input(key), nullptr) == 1);
}

void AesGcm::transform(bool encrypts, ByteView nonce, AssociatedData associated, ByteView from, std::byte* to) {
  CHECK(nonce.size() == kNonceBytes);
  CHECK(EVP_CipherInit_ex(context_.get(), nullptr, nullptr, nullptr, cipher_input(nonce), encrypts) == 1);
  for (const ByteView part : associated) update_cipher(context_.get(), part, nullptr);
  update_cipher(context_.get(), from, to);
}

bool AesGcm::finish() {
  uint8_t no_output[EVP_MAX_BLOCK_LENGTH];
  int length = 0;
  return EVP_CipherFinal_ex(context_.get(), no_output, &length) == 1;
}

void AesGcm::encrypt(ByteView nonce, AssociatedData associated, ByteView text, MutableByteView sealed) {
  CHECK(sealed.size() == text.size() + kTagBytes);
  transform(/*encrypts=*/true, nonce, associated, text, sealed.data());
  CHECK(finish());
  CHECK(EVP_CIPHER_CTX_ctrl(context_.get(), EVP_CTRL_GCM_GET_TAG, kTagBytes, sealed.last(kTagBytes).data()) == 1);
}

bool AesGcm::decrypt(ByteView nonce, AssociatedData associated, ByteView sealed, MutableByteView text) {
  CHECK(sealed.size() == text.size() + kTagBytes);
  transform(/*encrypts=*/false, nonce, associated, sealed.first(text.size()), text.data());
  auto tag = load<std::array<std::byte, kTagBytes>>(sealed.last(kTagBytes).data());
  CHECK(EVP_CIPHER_CTX_ctrl(context_.get(), EVP_CTRL_GCM_SET_TAG, kTagBytes, tag.data()) == 1);
  return finish();
}

}  // namespace helium
