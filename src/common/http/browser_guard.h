// Protects management servers from web pages that are open in a browser on the same machine. Such a page can reach
// every local port, either with a cross-origin request (visible in the Origin header) or through a host name that it
// re-points to 127.0.0.1 (DNS rebinding).
//
// The functions are pure. They rely on browsers always sending Host, and sending Origin with every request that can
// change state. Other clients can send any headers, so this is no protection against a program that can open a socket.

#pragma once

#include <string>
#include <string_view>

namespace helium::http {

// Returns true if the Host header cannot result from DNS rebinding. It must be an IP address, localhost, or one of the
// server's own names, optionally with a port. An empty header (HTTP/1.0) is accepted, because browsers always send one.
bool is_own_host(std::string_view host_header, std::string_view listen_host, std::string_view machine_name);

// Returns true if the Origin header is present and names anything other than this server as addressed in the Host
// header.
bool is_foreign_origin(std::string_view origin_header, std::string_view host_header);

}  // namespace helium::http
