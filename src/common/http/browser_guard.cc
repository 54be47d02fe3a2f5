#include "common/http/browser_guard.h"

#include <arpa/inet.h>

#include <algorithm>
#include <cctype>

namespace helium::http {
namespace {

std::string lower_case(std::string_view text) {
  std::string result(text);
  std::ranges::transform(result, result.begin(), [](unsigned char c) { return std::tolower(c); });
  return result;
}

// Returns the lower-case host without the port: "[::1]:9898" gives "::1", and "Localhost:9898" gives "localhost".
std::string host_of(std::string_view header) {
  if (header.starts_with('[')) return lower_case(header.substr(1, header.find(']') - 1));
  return lower_case(header.substr(0, header.find(':')));
}

bool is_ip_address(const std::string& host) {
  unsigned char bytes[sizeof(in6_addr)];
  return ::inet_pton(AF_INET, host.c_str(), bytes) == 1 || ::inet_pton(AF_INET6, host.c_str(), bytes) == 1;
}

}  // namespace

bool is_own_host(std::string_view host_header, std::string_view listen_host, std::string_view machine_name) {
  if (host_header.empty()) return true;
  const std::string host = host_of(host_header);
  return host == "localhost" || is_ip_address(host) || host == lower_case(listen_host) ||
         (!machine_name.empty() && host == lower_case(machine_name));
}

bool is_foreign_origin(std::string_view origin_header, std::string_view host_header) {
  if (origin_header.empty()) return false;
  return lower_case(origin_header) != "http://" + lower_case(host_header);
}

}  // namespace helium::http
