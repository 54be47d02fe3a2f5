// Verifies the signature of a JSON Web Token against a set of public keys. Does no I/O, and is thread safe.
// Source: RFC 7515 (JWS), RFC 7517 (JWK), RFC 7518 and 8037 (algorithms), RFC 8725 section 3.1 (algorithm confusion).
#pragma once

#include <nlohmann/json.hpp>
#include <string>

#include "common/base/result.h"

namespace helium::jwt {

// Returns the token's claims as a JSON object, without checking any of them. `jwks` is a JWK Set: {"keys": […]}.
// The accepted algorithms are RS256, RS384 and RS512 with 2048 to 8192 bits, ES256, ES384, and EdDSA with Ed25519.
// Errors: kInvalid if no key could make the token acceptable, and kNotFound if none of these keys has signed it.
// The message never quotes the token.
Result<nlohmann::json> verify_signature(const std::string& token, const nlohmann::json& jwks);

}  // namespace helium::jwt
