// Sends an HTTP request to a URL that a tenant has chosen, such as that of a JWKS or a webhook.
//
// The request goes only to a public address with TLS, or to a network that the operator has allowed. The address is
// checked when the socket is opened, so a DNS response that changes cannot evade the check. Redirects are not followed.
#pragma once

#include "common/io/net.h"
#include "common/object_store/s3/http_connection.h"
#include "common/wire/route.h"

namespace helium::control {

// Returns false for loopback, private, link-local, multicast and other special addresses (RFC 6890). Pure.
bool is_public_address(const wire::IpAddress& address);

// Sets the path of `request` from `url`, sends it, and returns the response, whatever its status. Blocks for `timeout`
// at most. The tenant may read the message of an error.
Result<s3::Response> send_public_request(const std::string& url, s3::Request request,
                                         const std::vector<std::string>& allowed_networks, Timeout timeout);

}  // namespace helium::control
