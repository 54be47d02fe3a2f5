// Checks the claims of a JSON Web Token, and signs them for PostgreSQL. The functions are pure.
// Source: RFC 7519 section 4.1, RFC 8725.

#pragma once

#include <nlohmann/json.hpp>

#include "common/base/result.h"
#include "common/wire/token_access.h"
#include "proxy/sql/sql_statement.h"

namespace helium::proxy {

// Checks `exp`, which is required, `nbf` and `aud`. `now` is in seconds since the Unix epoch. Errors: kInvalid.
Status check_token_claims(const nlohmann::json& claims, const wire::TokenIssuer& issuer, int64_t now);

// Returns the string at a path such as ".app_metadata.role", or an empty string.
std::string claim_at(const nlohmann::json& claims, std::string_view path);

// Returns the role for a token of `issuer`. `requested` is the role that the request names, or empty, and `claimed` the
// one that the token names, or empty. A token that names one of the branch's roles for tokens may use no other.
// Errors: kInvalid.
Result<std::string> choose_token_role(const wire::TokenAccess& access, const wire::TokenIssuer& issuer,
                                      const std::string& requested, const std::string& claimed);

// Returns the statement that makes the claims available to auth.session() until the end of the transaction. `key` is
// the content of wire::kClaimsKeyFile.
SqlStatement claims_statement(const nlohmann::json& claims, std::string_view key);

// Returns true if a token's holder may run this SQL command, which is the case if it only reads or changes rows. Any
// role may change its own password and settings, which would lock out all other holders. The command's tag would come
// too late to prevent COMMIT or PREPARE TRANSACTION, and that of CREATE TABLE AS is "SELECT".
bool is_allowed_with_token(std::string_view sql);

}  // namespace helium::proxy
