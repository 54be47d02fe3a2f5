// Passwords that the API may reveal lie in control.db under AES-256-GCM. The key is keys/passwords.key: the database alone gives
// none away. Stored: base64 of nonce (12 bytes), cipher text, tag (16); the tenant's id and the role's name are authenticated
// with it.
#pragma once

#include "cluster/cluster.h"

namespace helium::control {

// The first call makes the key. Call under the cluster's lock.
Result<std::string> seal_password(const cluster::Cluster& cluster, const TenantId& tenant, const std::string& role,
                                  std::string_view password);
// kCorrupt: it was changed, or is of another role or key.
Result<std::string> unseal_password(const cluster::Cluster& cluster, const TenantId& tenant, const std::string& role,
                                    std::string_view sealed);

}  // namespace helium::control
