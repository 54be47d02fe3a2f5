// Handles a connection that speaks PostgreSQL's protocol until the client is authenticated: an SSLRequest, the
// startup packet or a cancel request, and then SCRAM, a cleartext password or a ticket of the console.
//
// An unknown endpoint, an unknown role and a role without a valid SCRAM password all get the same exchange and error as
// a wrong password. Runs on the worker's thread.

#pragma once

#include "common/auth/scram.h"
#include "proxy/session/connection.h"

namespace helium::proxy {

// The subtype codes of PostgreSQL's Authentication message.
enum AuthenticationCode : uint32_t {
  kAuthOk = 0,
  kAuthCleartext = 3,
  kAuthSasl = 10,
  kAuthSaslContinue = 11,
  kAuthSaslFinal = 12
};

// What the proxy knows about a client. `verifier` is the role's SCRAM verifier, and `key` is the SCRAM ClientKey
// recovered from the client's proof, with which the proxy logs in to PostgreSQL. `role_is_from_copy` means that the
// role was read from the file that the endpoint saved when it suspended.
struct Client {
  wire::IpAddress address{};
  Greeting greeting;
  wire::Route route;
  uint32_t role_oid = 0;
  bool role_is_from_copy = false;
  auth::ScramVerifier verifier;
  auth::ScramKey key{};
  std::string grant{};  // For a login with a ticket: the text with which the control plane checks the open session.
  bool has_token =
      false;  // True if the proxy logs in for a request with a token, or an anonymous one (sql/token_login.h).
  bool is_anonymous = false;  // True for a request to the Data API without a token.
};

// Authenticates the connection and fills in `client`, partially if it fails. On success it does not send
// AuthenticationOk, because PostgreSQL makes the final decision.
Task<ClientResult<void>> authenticate(Worker& worker, Connection& connection, Client& client);

}  // namespace helium::proxy
