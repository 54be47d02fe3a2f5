// The state that all workers of a proxy share. Each member is constant, is atomic or has its own lock.

#pragma once

#include <atomic>
#include <chrono>
#include <functional>

#include "proxy/session/cancel_keys.h"
#include "proxy/routing/directory.h"
#include "proxy/limits.h"
#include "proxy/metrics.h"
#include "proxy/session/key_cache.h"
#include "proxy/session/tls.h"

namespace helium::proxy {

struct Shared {
  const Limits limits;
  const std::string domain;
  CurrentTls tls;
  const Bytes secret;  // used to derive mock salts for roles that do not exist
  const Directory directory;
  const std::function<void(const std::string&)> on_unknown_cancel_key;
  PendingAuthLimiter pending_auth{limits.max_unauthenticated};
  // Unauthenticated clients that wait for a role lookup, by project, by endpoint and by address within an endpoint.
  // They keep their file descriptors open while they wait, even if `pending_auth` has evicted them.
  SharedLimit role_lookups{4 * size_t{limits.max_unauthenticated}};
  SharedLimit role_lookups_by_endpoint{SIZE_MAX, 3 * size_t{limits.max_unauthenticated} / 2};
  SharedLimit role_lookups_by_address{SIZE_MAX, limits.max_unauthenticated};
  SharedLimit sessions{limits.sessions}, sessions_by_endpoint{SIZE_MAX, limits.sessions_per_endpoint};
  PasswordThrottle password_throttle{limits.guesses_per_minute};
  KeyCache key_cache;
  MemoryBudget http_memory{size_t{limits.http_megabytes} << 20};
  MemoryBudget statement_memory{size_t{limits.statement_megabytes} << 20};
  MemoryBudget message_memory{size_t{limits.statement_megabytes} << 20};  // incomplete messages of pooled clients
  CancelKeys cancel_keys;
  Metrics metrics;
  std::atomic<bool> is_ready = true;      // false while the node is cut off, or its relay does not respond
  std::atomic<bool> is_draining = false;  // a new proxy has taken over

  std::chrono::seconds login_timeout() const { return std::chrono::seconds(limits.login_seconds); }
  std::chrono::seconds wait_timeout() const { return std::chrono::seconds(limits.wait_seconds); }
};

}  // namespace helium::proxy
