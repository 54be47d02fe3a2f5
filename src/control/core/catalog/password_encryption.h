// Encrypts the passwords that the API can reveal, using AES-256-GCM, for storage in control.db. The key is in
// keys/passwords.key, so the database alone discloses no password. The stored form is the base64 of the nonce (12
// bytes), the ciphertext and the tag (16 bytes). The tenant id and the role name are additional authenticated data.
#pragma once

#include "control/store/cluster.h"

namespace helium::control {

// Encrypts a password. The first call creates the key. The caller must hold the cluster lock.
Result<std::string> encrypt_password(const state::Cluster& cluster, const TenantId& tenant, const std::string& role,
                                     std::string_view password);
// Decrypts a password. Returns kCorrupt if it was modified, or was encrypted for another role or with another key.
Result<std::string> decrypt_password(const state::Cluster& cluster, const TenantId& tenant, const std::string& role,
                                     std::string_view encrypted);

}  // namespace helium::control
