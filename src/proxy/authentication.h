// From a stranger's first byte to an authenticated client: TLS, the startup packet or a cancel request, SCRAM.
//
// An unknown endpoint or role, and a role without a valid SCRAM password, get the same exchange and error as a wrong password.
// Threads: the worker's.

#pragma once

#include "auth/scram.h"
#include "proxy/worker.h"

namespace helium::proxy {

// What follows the type byte of an Authentication message.
enum AuthenticationCode : uint32_t { kAuthOk = 0, kAuthCleartext = 3, kAuthSasl = 10, kAuthSaslContinue = 11, kAuthSaslFinal = 12 };

struct Client {
  wire::IpAddress address{};
  Greeting greeting;
  wire::Route route;
  uint32_t role_oid = 0;
  bool role_is_from_copy = false;
  auth::ScramVerifier verifier;
  auth::ScramKey key{};
};

// Fills `client` in, as far as it gets. AuthenticationOk is not sent: PostgreSQL has the last word.
Task<Verdict<void>> authenticate(Worker& worker, Stream& stream, Client& client);

}  // namespace helium::proxy
