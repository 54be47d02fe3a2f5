// AesGcm encrypts and authenticates messages with AES-256-GCM, computed by OpenSSL.
//
// A sealed message is the encrypted text, followed by the tag. The text and the sealed message may begin at the same
// address, and must be smaller than 2 GiB. Not thread safe. Source: NIST SP 800-38D.

#pragma once

#include <initializer_list>
#include <memory>

#include "common/base/bytes.h"

struct evp_cipher_ctx_st;

namespace helium {

class AesGcm {
 public:
  static constexpr size_t kKeyBytes = 32, kNonceBytes = 12, kTagBytes = 16;
  // The tag also covers the concatenation of these parts, which are not encrypted.
  using AssociatedData = std::initializer_list<ByteView>;

  explicit AesGcm(ByteView key);

  // `sealed` must be kTagBytes larger than `text`. Never use one key and nonce for two different messages.
  void encrypt(ByteView nonce, AssociatedData associated, ByteView text, MutableByteView sealed);
  // Returns false if the message is not authentic. The bytes in `text` must then not be used.
  [[nodiscard]] bool decrypt(ByteView nonce, AssociatedData associated, ByteView sealed, MutableByteView text);

 private:
  void transform(bool encrypts, ByteView nonce, AssociatedData associated, ByteView from, std::byte* to);
  bool finish();

  const std::unique_ptr<evp_cipher_ctx_st, void (*)(evp_cipher_ctx_st*)> context_;
};

}  // namespace helium
