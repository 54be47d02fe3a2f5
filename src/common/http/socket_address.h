// Addresses of HTTP servers that listen on a Unix socket. Such a HostPort has port 0, and the socket's path as its
// host. http::request() accepts it wherever it accepts a TCP address. The path may be of any length.
#pragma once

#include <filesystem>

#include "common/io/net.h"

namespace helium::http {

// `path` must contain a slash. A symbolic link is not followed in its last two components.
inline HostPort socket_address(const std::filesystem::path& path) { return {path.string(), 0}; }
inline bool is_socket_address(const HostPort& address) { return address.port == 0 && address.host.contains('/'); }

}  // namespace helium::http
