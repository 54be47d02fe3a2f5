// The state that all workers of a proxy share. Each member is constant or has its own lock.

#pragma once

#include <chrono>
#include <functional>

#include "proxy/session/cancel_keys.h"
#include "proxy/routing/directory.h"
#include "proxy/limits.h"
#include "proxy/metrics.h"
#include "proxy/session/tls.h"

namespace helium::proxy {

struct Shared {
  const Limits limits;
  const Tls tls;
  const Bytes secret;  // used to derive mock salts for roles that do not exist
  const Directory directory;
  const std::function<void(const std::string&)> on_unknown_cancel_key;
  PendingAuthLimiter pending_auth{limits.max_unauthenticated};
  RoleLookupLimiter role_lookups{limits.max_unauthenticated};
  PasswordThrottle password_throttle{limits.guesses_per_minute};
  CancelKeys cancel_keys;
  Metrics metrics;

  std::chrono::seconds wait_timeout() const { return std::chrono::seconds(limits.wait_seconds); }
};

}  // namespace helium::proxy
