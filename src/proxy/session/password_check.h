// PasswordCheck has the steps of authentication that do not depend on the client's protocol: the endpoint's access
// rules, the role's verifier, and the limits on password guessing.
//
// An unknown endpoint, an unknown role and a role without a valid SCRAM password all get the error for a wrong
// password. Steps that wait for the server suspend the connection's login timeout, and then restart it. Runs on the
// worker's thread.

#pragma once

#include <string>

#include "proxy/session/authentication.h"

namespace helium::proxy {

class PasswordCheck {
 public:
  // The client's greeting must name the target and the role before any other method is called.
  PasswordCheck(Worker& worker, Connection& connection, Client& client)
      : worker_(worker), shared_(worker.shared), connection_(connection), client_(client) {}

  // Fills in the client's route, verifier and role_oid. A role that cannot log in gets a verifier that matches nothing.
  Task<ClientResult<void>> find_verifier();
  // Delays the client as required by the rate limits on password guessing. Call it just before the client learns
  // whether its password is correct. An earlier check would let many concurrent connections pass before the first
  // failure is counted. A correct password waits too, since otherwise the delay alone would reveal a wrong guess.
  Task<ClientResult<void>> wait_for_throttle();
  // Counts a wrong password, and returns the error for it.
  std::unexpected<Refusal> wrong_password();
  // Records a correct password. Fails if the role is NOLOGIN, so that such a role cannot wake the endpoint.
  ClientResult<void> accept();

  // Performs all steps except accept() for a cleartext password, and fills in the client's key.
  Task<ClientResult<void>> check_cleartext(const std::string& password);

 private:
  PasswordThrottle::Attempt attempt() const;

  Worker& worker_;
  Shared& shared_;
  Connection& connection_;
  Client& client_;
};

}  // namespace helium::proxy
