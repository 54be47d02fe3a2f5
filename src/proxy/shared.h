// What all workers of a proxy have in common. Each part is constant or has its lock.

#pragma once

#include <chrono>
#include <functional>

#include "proxy/cancel_keys.h"
#include "proxy/directory.h"
#include "proxy/limits.h"
#include "proxy/metrics.h"
#include "proxy/tls.h"

namespace helium::proxy {

struct Shared {
  const Limits limits;
  const Tls tls;
  const Bytes secret;  // for the salts of roles that do not exist
  const Directory directory;
  const std::function<void(const std::string&)> on_unknown_cancel_key;
  Lobby lobby{limits.strangers};
  Waiters waiters{limits.strangers};
  Guesses guesses{limits.guesses_per_minute};
  CancelKeys cancel_keys;
  Metrics metrics;

  std::chrono::seconds patience() const { return std::chrono::seconds(limits.wait_seconds); }
};

}  // namespace helium::proxy
