#include "control/core/catalog/password_encryption.h"

#include <fmt/format.h>
#include <openssl/evp.h>

#include "common/auth/random.h"
#include "control/store/state_files.h"

namespace helium::control {
namespace {

constexpr int kEncryptionKeyBytes = 32, kNonceBytes = 12, kTagBytes = 16;

Result<Bytes> encryption_key(const state::Cluster& cluster, bool may_create) {
  Result<std::string> key = state::load_file(cluster, state::kPasswordKeyFile);
  if (may_create && !key && key.error().code == ErrorCode::kNotFound) {
    key = std::string(as_text(auth::random_bytes(kEncryptionKeyBytes)));
    HELIUM_TRY(state::store_file(cluster, state::kPasswordKeyFile, *key));
  }
  if (key && key->size() == kEncryptionKeyBytes) return Bytes(as_bytes(*key).begin(), as_bytes(*key).end());
  return fail(ErrorCode::kCorrupt, "the password encryption key keys/passwords.key is missing or damaged",
              "Remove the file, so that it is written again from control.db. If that fails, reset the passwords.");
}

// Encrypts or decrypts `buffer` in place. It holds the nonce, the text and the tag.
bool run_gcm(bool encrypts, const Bytes& key, const std::string& context, Bytes& buffer) {
  const std::unique_ptr<EVP_CIPHER_CTX, void (*)(EVP_CIPHER_CTX*)> owner(EVP_CIPHER_CTX_new(), EVP_CIPHER_CTX_free);
  EVP_CIPHER_CTX* cipher = owner.get();
  const int size = static_cast<int>(buffer.size()) - kNonceBytes - kTagBytes;
  if (cipher == nullptr || size < 0) return false;
  auto* nonce = reinterpret_cast<uint8_t*>(buffer.data());
  uint8_t *text = nonce + kNonceBytes, *tag = text + size;
  int length = 0;
  return EVP_CipherInit(cipher, EVP_aes_256_gcm(), reinterpret_cast<const uint8_t*>(key.data()), nonce, encrypts) ==
             1 &&
         EVP_CipherUpdate(cipher, nullptr, &length, reinterpret_cast<const uint8_t*>(context.data()),
                          static_cast<int>(context.size())) == 1 &&
         EVP_CipherUpdate(cipher, text, &length, text, size) == 1 &&
         (encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_GCM_SET_TAG, kTagBytes, tag) == 1) &&
         EVP_CipherFinal_ex(cipher, tag, &length) == 1 &&
         (!encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_GCM_GET_TAG, kTagBytes, tag) == 1);
}

}  // namespace

Result<std::string> encrypt_password(const state::Cluster& cluster, const TenantId& tenant, const std::string& role,
                                     std::string_view password) {
  HELIUM_ASSIGN(const Bytes key, encryption_key(cluster, true));
  Bytes buffer = auth::random_bytes(kNonceBytes);
  buffer.resize(kNonceBytes + password.size() + kTagBytes);
  std::memcpy(buffer.data() + kNonceBytes, password.data(), password.size());
  if (!run_gcm(true, key, to_string(tenant) + role, buffer))
    return fail(ErrorCode::kInternal, "could not encrypt the password with OpenSSL");
  return auth::to_base64(buffer);
}

Result<std::string> decrypt_password(const state::Cluster& cluster, const TenantId& tenant, const std::string& role,
                                     std::string_view encrypted) {
  HELIUM_ASSIGN(const Bytes key, encryption_key(cluster, false));
  Bytes buffer = auth::from_base64(encrypted).value_or(Bytes());
  if (!run_gcm(false, key, to_string(tenant) + role, buffer))
    return fail(ErrorCode::kCorrupt,
                fmt::format("could not decrypt the password of role '{}' with keys/passwords.key", role),
                "Reset the role's password.");
  return std::string(as_text(buffer).substr(kNonceBytes, buffer.size() - kNonceBytes - kTagBytes));
}

}  // namespace helium::control
