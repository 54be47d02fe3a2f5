// Serves the requests that the proxy forwards from the console's address: the console's files, and the API.
#pragma once

#include <string_view>

#include "common/http/message.h"
#include "control/core/operations/engine.h"

namespace helium::api {

// Sets the console's files. `archive` must stay valid. It has, for each file, its path and its size in decimal on a
// line each, followed by its bytes. The files under assets/ are compressed with gzip. Call it at the start of main().
void set_console_archive(std::string_view archive);

// Blocks, and is thread safe. It trusts the X-Forwarded-* headers, so use it only on the proxy's socket.
http::Response serve_console(control::Engine& engine, const http::Request& request);

// Returns true if the Host header names the console, so that the request cannot result from DNS rebinding.
bool is_console_host(std::string_view host_header, const std::string& domain);

}  // namespace helium::api
