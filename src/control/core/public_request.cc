#include "control/core/public_request.h"

#include <netinet/in.h>

#include <algorithm>
#include <chrono>
#include <cstring>

namespace helium::control {
namespace {

bool is_in_any(const std::vector<std::string>& ranges, const wire::IpAddress& address) {
  return !ranges.empty() && wire::Route{.allowed_ips = ranges}.allows(address);
}

wire::IpAddress ip_address_of(const sockaddr& socket_address) {
  wire::IpAddress address{};
  if (socket_address.sa_family == AF_INET6) {
    std::memcpy(address.data(), &reinterpret_cast<const sockaddr_in6&>(socket_address).sin6_addr, 16);
  } else if (socket_address.sa_family == AF_INET) {
    address[10] = address[11] = 0xff;
    std::memcpy(address.data() + 12, &reinterpret_cast<const sockaddr_in&>(socket_address).sin_addr, 4);
  }
  return address;
}

}  // namespace

bool is_public_address(const wire::IpAddress& address) {
  static const std::vector<std::string> kGlobal{"0.0.0.0/0", "2000::/3"};
  static const std::vector<std::string> kSpecial{"0.0.0.0/8",      "10.0.0.0/8",    "100.64.0.0/10",   "127.0.0.0/8",
                                                 "169.254.0.0/16", "172.16.0.0/12", "192.0.0.0/24",    "192.0.2.0/24",
                                                 "192.168.0.0/16", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24",
                                                 "224.0.0.0/3",    "2001::/23",     "2001:db8::/32",   "2002::/16"};
  return is_in_any(kGlobal, address) && !is_in_any(kSpecial, address);
}

Result<s3::Response> send_public_request(const std::string& url, s3::Request request,
                                         const std::vector<std::string>& allowed_networks, Timeout timeout) {
  const size_t path = std::min(url.find('/', url.find("//") + 2), url.size());
  bool was_refused = false;
  request.path = url.substr(path);
  request.allows_address = [&](const sockaddr& socket_address) {
    const wire::IpAddress address = ip_address_of(socket_address);
    const bool is_allowed =
        is_in_any(allowed_networks, address) || (url.starts_with("https:") && is_public_address(address));
    was_refused = !is_allowed;
    return is_allowed;
  };
  HELIUM_ASSIGN(const auto connection, s3::HttpConnection::create(url.substr(0, path), ""));
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  Result<s3::Response> response = connection->exchange(request, [&](uint64_t) -> Status {
    return std::chrono::steady_clock::now() < deadline ? Status() : fail(ErrorCode::kTimeout, "timed out");
  });
  if (!response && was_refused)
    return fail(ErrorCode::kInvalid,
                "the URL must use https and a public address, unless the operator allows its network");
  if (!response && response.error().code == ErrorCode::kIo)
    return fail(ErrorCode::kInvalid, "the server's certificate is not trusted");
  if (!response) return fail(ErrorCode::kUnavailable, "the server did not respond, or its response is too large");
  return response;
}

}  // namespace helium::control
