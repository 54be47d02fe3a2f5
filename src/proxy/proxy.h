// Runs the proxy process. This part manages its files, threads and listening socket, and the handover between an old
// and a new proxy. See docs/guides/proxy.md.

#pragma once

#include <filesystem>
#include <string>

#include "common/io/net.h"
#include "proxy/limits.h"

namespace helium::proxy {

struct ProxyOptions {
  std::filesystem::path cluster;
  HostPort address, http_address;
  uint16_t https_port = 0;  // a second port on the host of `address`, which serves the same protocols; 0 if none
  std::string domain = "helium.localhost";
  std::string certificate, key;  // file paths; if empty, the proxy's own CA issues a certificate
  std::string public_host;       // a name or an address that the proxy's own certificate covers too; may be empty
  bool takes_over = false;
  bool uses_relay = false;  // true on a node
  uint32_t threads = 1;
  uint32_t drain_seconds = 3600;
  Limits limits;
};

// Runs the proxy, and returns only if it cannot start. Otherwise it exits the process on SIGTERM, or when a new proxy
// has taken over and the remaining sessions have ended. Call it before any other thread exists.
Status run_proxy(const ProxyOptions& options);

}  // namespace helium::proxy
