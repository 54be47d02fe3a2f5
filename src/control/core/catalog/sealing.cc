#include "control/core/catalog/sealing.h"

#include <fmt/format.h>
#include <openssl/evp.h>

#include "common/auth/random.h"
#include "common/io/durable_file.h"

namespace helium::control {
namespace {

constexpr int kSealKeyBytes = 32, kNonceBytes = 12, kTagBytes = 16;

Result<Bytes> sealing_key(const cluster::Cluster& cluster, bool may_make) {
  const std::filesystem::path file = cluster.folder() / "keys" / "passwords.key";
  Result<Bytes> key = read_file(file);
  if (may_make && !key && key.error().code == ErrorCode::kNotFound) {
    key = auth::random_bytes(kSealKeyBytes);
    HELIUM_TRY(make_folders(file.parent_path()));
    HELIUM_TRY(write_durable(file, *key));
  }
  if (key && key->size() == kSealKeyBytes) return key;
  return fail(ErrorCode::kCorrupt, "the password encryption key keys/passwords.key is missing or damaged",
              "Restore the file from a backup, or remove it and reset the passwords.");
}

// Encrypts or decrypts `box` in place. It holds the nonce, the text and the tag.
bool run_gcm(bool seals, const Bytes& key, const std::string& context, Bytes& box) {
  const std::unique_ptr<EVP_CIPHER_CTX, void (*)(EVP_CIPHER_CTX*)> owner(EVP_CIPHER_CTX_new(), EVP_CIPHER_CTX_free);
  EVP_CIPHER_CTX* cipher = owner.get();
  const int size = static_cast<int>(box.size()) - kNonceBytes - kTagBytes;
  if (cipher == nullptr || size < 0) return false;
  auto* nonce = reinterpret_cast<uint8_t*>(box.data());
  uint8_t *text = nonce + kNonceBytes, *tag = text + size;
  int done = 0;
  return EVP_CipherInit(cipher, EVP_aes_256_gcm(), reinterpret_cast<const uint8_t*>(key.data()), nonce, seals) == 1 &&
         EVP_CipherUpdate(cipher, nullptr, &done, reinterpret_cast<const uint8_t*>(context.data()),
                          static_cast<int>(context.size())) == 1 &&
         EVP_CipherUpdate(cipher, text, &done, text, size) == 1 &&
         (seals || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_GCM_SET_TAG, kTagBytes, tag) == 1) &&
         EVP_CipherFinal_ex(cipher, tag, &done) == 1 &&
         (!seals || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_GCM_GET_TAG, kTagBytes, tag) == 1);
}

}  // namespace

Result<std::string> seal_password(const cluster::Cluster& cluster, const TenantId& tenant, const std::string& role,
                                  std::string_view password) {
  HELIUM_ASSIGN(const Bytes key, sealing_key(cluster, true));
  Bytes box = auth::random_bytes(kNonceBytes);
  box.resize(kNonceBytes + password.size() + kTagBytes);
  std::memcpy(box.data() + kNonceBytes, password.data(), password.size());
  if (!run_gcm(true, key, to_string(tenant) + role, box)) return fail(ErrorCode::kInternal, "could not encrypt the password with OpenSSL");
  return auth::to_base64(box);
}

Result<std::string> unseal_password(const cluster::Cluster& cluster, const TenantId& tenant, const std::string& role,
                                    std::string_view sealed) {
  HELIUM_ASSIGN(const Bytes key, sealing_key(cluster, false));
  Bytes box = auth::from_base64(sealed).value_or(Bytes());
  if (!run_gcm(false, key, to_string(tenant) + role, box))
    return fail(ErrorCode::kCorrupt, fmt::format("could not decrypt the password of role '{}' with keys/passwords.key", role),
                "Reset the role's password.");
  return std::string(as_text(box).substr(kNonceBytes, box.size() - kNonceBytes - kTagBytes));
}

}  // namespace helium::control
