// The client side of the OpenID Connect authorization code flow with PKCE.
//
// The server stores nothing about a sign-in that is in progress. The browser holds one random `secret` in a cookie. It
// is the PKCE verifier, and the `state` and `nonce` parameters are derived from it.
// Errors: kTemporarilyUnavailable if the provider cannot be reached, and kUnauthenticated if the sign-in is refused.
// Source: OpenID Connect Core 1.0 section 3.1, OpenID Connect Discovery 1.0, RFC 7636.
#pragma once

#include <nlohmann/json.hpp>
#include <string>

#include "common/base/result.h"

namespace helium::people {

struct OidcClient {
  std::string issuer, client_id;
  std::string client_secret;  // Empty for a public client.
  std::string scopes;         // Separated by spaces.
  std::string redirect_uri;
};

// Fetches the provider's metadata. Its URLs must use HTTPS, except on this machine. Blocks for up to 10 seconds.
Result<nlohmann::json> discover_provider(const std::string& issuer);
// Returns the provider's page to which the browser must go. Blocks like discover_provider().
Result<std::string> authorization_url(const OidcClient& client, const std::string& secret);

struct OidcCallback {
  std::string code, state;
};
// Exchanges the code, verifies the ID token, and returns its claims. If it lacks "email" or `groups_claim`, the claims
// from the provider's UserInfo endpoint are added. Makes up to four blocking requests.
Result<nlohmann::json> finish_authorization(const OidcClient& client, const std::string& secret,
                                            const OidcCallback& callback, const std::string& groups_claim);

// Checks the issuer, audience, expiry time, nonce and subject of an ID token. `now` is in Unix seconds. Does no I/O.
Status check_id_token(const nlohmann::json& claims, const OidcClient& client, const std::string& nonce, int64_t now);

}  // namespace helium::people
