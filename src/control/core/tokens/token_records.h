// The stored settings for JSON Web Tokens and the Data API (docs/guides/jwt.md), and what the proxy gets of them.
// The functions read control.db and send no requests.

#pragma once

#include <nlohmann/json.hpp>

#include "common/base/text/fields.h"
#include "common/state/config.h"
#include "common/wire/token_access.h"
#include "control/store/cluster.h"

namespace helium::control {

// A document of this kind holds one JWKS that a project trusts, as the JSON that the API returns for it.
inline constexpr const char* kJwksKind = "jwks";
// A document of this kind holds the FetchedKeys of the JWKS with the same id.
inline constexpr const char* kJwksKeysKind = "jwks_keys";
// A document of this kind has a branch's id, and maps each of its databases that has a Data API to the API's settings.
inline constexpr const char* kDataApiKind = "data_api";

struct FetchedKeys {
  std::string keys;   // The JWK Set of the last fetch that succeeded.
  std::string error;  // Why the last fetch failed, or empty. A tenant may read it.
  friend bool operator==(const FetchedKeys&, const FetchedKeys&) = default;
};
HELIUM_REQUIRED_FIELDS(FetchedKeys, keys, error)

// Returns the JWKS of the project that apply to the branch.
Result<std::vector<nlohmann::json>> jwks_of_branch(const state::Cluster& cluster, const TenantId& tenant,
                                                   const std::string& branch_id);

// Returns the part of the timeline's routes that concerns tokens.
Result<wire::TokenAccess> load_token_access(const state::Cluster& cluster, const TenantId& tenant,
                                            const state::TimelineConfig& timeline);

}  // namespace helium::control
