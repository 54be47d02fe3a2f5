// The proxy as a process: its files, its threads, its listening socket, its predecessor and successor. docs/proxy.md.

#pragma once

#include <filesystem>
#include <string>

#include "io/net.h"
#include "proxy/limits.h"

namespace helium::proxy {

struct ProxyOptions {
  std::filesystem::path cluster;
  HostPort address, http_address;
  std::string domain = "helium.localhost";
  std::string certificate, key;  // files; none: of our own CA
  bool takes_over = false;
  uint32_t threads = 1;
  uint32_t drain_seconds = 3600;
  Limits limits;
};

// Returns only if it cannot start; else it ends the process, on SIGTERM or when it has drained. On the only thread.
Status run_proxy(const ProxyOptions& options);

}  // namespace helium::proxy
