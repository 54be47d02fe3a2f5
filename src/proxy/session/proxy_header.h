// Parses the header of the PROXY protocol, versions 1 and 2, in which a load balancer reports the address of its
// client. The function is pure, and its input is untrusted.
// Source: https://www.haproxy.org/download/3.0/doc/proxy-protocol.txt

#pragma once

#include <optional>
#include <string_view>

#include "common/base/result.h"
#include "common/wire/route.h"

namespace helium::proxy {

struct ProxyHeader {
  // If this is not 0, the header is incomplete, and at least this many more bytes belong to it. A caller that reads
  // exactly that many never reads past the header.
  size_t missing_bytes = 0;
  // Unset if the load balancer names no client, as in its health checks.
  std::optional<wire::IpAddress> source;
};

// Parses the bytes that have been read so far. Fails with kCorrupt.
Result<ProxyHeader> parse_proxy_header(std::string_view bytes);

}  // namespace helium::proxy
