// Logs an authenticated client in to its endpoint's PostgreSQL, waking the endpoint if necessary.
//
// The proxy authenticates by SCRAM with the ClientKey that it recovered from the client's proof, and PostgreSQL must
// prove that it has the verifier. PostgreSQL therefore checks the role's current password, and no other server can
// impersonate PostgreSQL. The exception is a point-in-time compute, which has outdated passwords. It trusts the proxy,
// and the role must have the same oid there.
// point_in_time.h has the checks that must come first.
// A client waits while PostgreSQL is starting. If PostgreSQL has no free connections, the client waits as long as
// earlier clients keep getting in.
// Errors: PostgreSQL's own errors, unchanged, and those of Endpoints. Runs on the worker's thread.

#pragma once

#include "proxy/session/authentication.h"
#include "common/wire/pgwire.h"

namespace helium::proxy {

struct Backend {
  Endpoints::Link link;
  std::unique_ptr<Stream> stream;      // positioned after BackendKeyData; everything after that is relayed
  std::string key;                     // the backend's cancel key
  wire::MessageWriter login_messages;  // AuthenticationOk, parameters and notices, as PostgreSQL sent them
};

Task<ClientResult<Backend>> log_in(Worker& worker, const Client& client);

}  // namespace helium::proxy
