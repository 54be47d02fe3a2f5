// Lets SQL read the claims of the JSON Web Token with which a client reached the proxy (docs/guides/jwt.md).
//
// A client that sends SQL can change any setting. So the proxy passes the claims together with a signature, and
// auth.session() returns them only if the signature is right. The key is a file outside the database, so that it is in
// no branch, dump or WAL. The file layer checks the signature (compute/vfs/preload/postgres/token_claims.h), so the
// functions need no privileges.

#pragma once

#include <string>

#include "common/base/result.h"

namespace helium::agent {

// Creates wire::kClaimsKeyFile in the current directory, which is the endpoint's, unless it exists. Errors: kIo.
Status ensure_claims_key();

// Returns SQL that creates or replaces the schema `auth` and its functions in one transaction, and gives them to the
// database's owner. It fails if the database has another schema of that name.
std::string token_functions_sql();

}  // namespace helium::agent
