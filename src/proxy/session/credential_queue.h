// CredentialQueue runs the slow checks of credentials, which are password hashes and token signatures, on another
// thread. Each client network has at most one check on that thread, so a client that sends many wrong credentials
// delays the clients of other networks by only one check. Use it only on its worker's thread.

#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>

#include "common/wire/route.h"
#include "proxy/async.h"
#include "proxy/session/refusal.h"

namespace helium::proxy {

class CredentialQueue {
 public:
  CredentialQueue(asio::io_context& thread, size_t checks_per_network) : thread_(thread), limit_(checks_per_network) {}

  // Calls `check` on the other thread, after the earlier checks of the same network.
  // Errors: kTooManyConnections if the network has reached its limit of waiting checks.
  Task<ClientResult<void>> run(wire::IpAddress address, const std::function<void()>& check);
  // Waits and fails like run(), but for a client that needs no check because its password is in the KeyCache. Without
  // this, an attacker could recognize a correct guess by its earlier response, before the wrong ones are counted.
  Task<ClientResult<void>> wait_for_earlier_checks(wire::IpAddress address);

 private:
  struct Line {
    uint64_t arrived = 0, finished = 0;
    Signal next_turn, progress;
  };

  asio::io_context& thread_;
  const size_t limit_;
  std::map<wire::IpAddress, std::shared_ptr<Line>> lines_;  // of the networks that have unfinished checks
};

}  // namespace helium::proxy
