#include "control/core/catalog/password_encryption.h"

#include <fmt/format.h>

#include "common/auth/random.h"
#include "common/object_store/encryption/aes_gcm.h"
#include "control/store/state_files.h"

namespace helium::control {
namespace {

Result<Bytes> encryption_key(const state::Cluster& cluster, bool may_create) {
  Result<std::string> key = state::load_file(cluster, state::kPasswordKeyFile);
  if (may_create && !key && key.error().code == ErrorCode::kNotFound) {
    key = std::string(as_text(auth::random_bytes(AesGcm::kKeyBytes)));
    HELIUM_TRY(state::store_file(cluster, state::kPasswordKeyFile, *key));
  }
  if (key && key->size() == AesGcm::kKeyBytes) return Bytes(as_bytes(*key).begin(), as_bytes(*key).end());
  return fail(ErrorCode::kCorrupt, "the password encryption key keys/passwords.key is missing or damaged",
              "Remove the file, so that it is written again from control.db. If that fails, reset the passwords.");
}

}  // namespace

Result<std::string> encrypt_password(const state::Cluster& cluster, const TenantId& tenant, const std::string& role,
                                     std::string_view password) {
  HELIUM_ASSIGN(const Bytes key, encryption_key(cluster, true));
  Bytes buffer = auth::random_bytes(AesGcm::kNonceBytes);
  buffer.resize(AesGcm::kNonceBytes + password.size() + AesGcm::kTagBytes);
  AesGcm(key).encrypt(ByteView(buffer).first(AesGcm::kNonceBytes), {as_bytes(to_string(tenant) + role)},
                      as_bytes(password), MutableByteView(buffer).subspan(AesGcm::kNonceBytes));
  return auth::to_base64(buffer);
}

Result<std::string> decrypt_password(const state::Cluster& cluster, const TenantId& tenant, const std::string& role,
                                     std::string_view encrypted) {
  HELIUM_ASSIGN(const Bytes key, encryption_key(cluster, false));
  constexpr size_t kOverheadBytes = AesGcm::kNonceBytes + AesGcm::kTagBytes;
  const Bytes buffer = auth::from_base64(encrypted).value_or(Bytes());
  Bytes password(std::max(buffer.size(), kOverheadBytes) - kOverheadBytes);
  if (buffer.size() < kOverheadBytes ||
      !AesGcm(key).decrypt(ByteView(buffer).first(AesGcm::kNonceBytes), {as_bytes(to_string(tenant) + role)},
                           ByteView(buffer).subspan(AesGcm::kNonceBytes), password))
    return fail(ErrorCode::kCorrupt,
                fmt::format("could not decrypt the password of role '{}' with keys/passwords.key", role),
                "Reset the role's password.");
  return std::string(as_text(password));
}

}  // namespace helium::control
