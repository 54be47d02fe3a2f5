// Logging an authenticated client in to its endpoint's PostgreSQL, which is woken for it if need be.
//
// We prove the client's key by SCRAM, and PostgreSQL must prove its verifier: so the password counts as it is at this moment, and
// no other server can stand in. Only a point in time, whose passwords are the past's, takes our word,
// for a role of the same oid; point_in_time.h has the checks that must come first.
// A client waits while PostgreSQL starts or is full, for as long as those before it get in.
// Errors: PostgreSQL's own, unchanged, and those of Endpoints. Threads: the worker's.

#pragma once

#include "proxy/authentication.h"
#include "wire/pgwire.h"

namespace helium::proxy {

struct Backend {
  Endpoints::Link link;
  std::unique_ptr<Stream> stream;  // after BackendKeyData: what follows is relayed
  std::string key;                 // for cancel requests
  wire::MessageWriter welcome;     // AuthenticationOk, parameters and notices, as PostgreSQL sent them
};

Task<Verdict<Backend>> log_in(Worker& worker, const Client& client);

}  // namespace helium::proxy
