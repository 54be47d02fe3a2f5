// Authenticates an HTTP request by a JSON Web Token, and runs its statements with the token's claims
// (docs/guides/jwt.md). An invalid token wakes no endpoint. Runs on the worker's thread.

#pragma once

#include <nlohmann/json.hpp>

#include "proxy/sql/transaction.h"
#include "proxy/web/exchange.h"

namespace helium::proxy {

// Returns the token in the request's Authorization header, or an empty string.
std::string_view bearer_token(const HttpRequest& request);

class TokenLogin {
 public:
  // The client's greeting must name the target and the database before any other method is called.
  TokenLogin(Exchange& exchange, Client& client) : exchange_(exchange), client_(client) {}

  // Reads the client's route. Call it first. Fails if the target is not an endpoint that accepts tokens.
  ClientResult<void> find_route();
  // Verifies the request's token, and checks that it may use the role in the client's greeting. If that is empty, the
  // role is taken from the token's claims, or else is the issuer's default. Errors: kNotAuthorized,
  // kTooManyConnections.
  Task<ClientResult<void>> verify();
  // Fills in the client for run(). Without verify(), the statements run as the greeting's role with no claims.
  Task<ClientResult<void>> log_in();
  // Like run_transaction(), but modifies `transaction`. It always opens a transaction, and fails with
  // kInsufficientPrivilege unless the client's own statements only read or change rows. It fails with kNotAuthorized,
  // before any of them runs, if the role is privileged (common/pg/token_role.h).
  Task<ClientResult<void>> run(SqlTransaction& transaction);

 private:
  Task<ClientResult<std::string>> read_claims_key();
  Task<> request_key_refresh();

  Exchange& exchange_;
  Client& client_;
  nlohmann::json claims_;
};

}  // namespace helium::proxy
