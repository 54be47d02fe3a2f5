#include "proxy/session/proxy_header.h"

#include <algorithm>
#include <string>
#include <vector>

#include "common/base/bytes.h"

namespace helium::proxy {
namespace {

constexpr std::string_view kTextSignature = "PROXY ";
constexpr std::string_view kBinarySignature{"\r\n\r\n\0\r\nQUIT\n", 12};

std::unexpected<Error> malformed_proxy_header() {
  return fail(ErrorCode::kCorrupt, "the connection of a load balancer does not begin with a valid PROXY header");
}

// Version 1 is a line such as "PROXY TCP4 SOURCE DESTINATION SOURCE_PORT DESTINATION_PORT\r\n".
Result<ProxyHeader> parse_text_header(std::string_view bytes) {
  constexpr size_t kLineBytesMax = 107;
  if (!bytes.ends_with("\r\n")) {
    if (bytes.size() >= kLineBytesMax) return malformed_proxy_header();
    return ProxyHeader{1, std::nullopt};
  }
  std::vector<std::string> words(1);
  for (const char c : bytes.substr(0, bytes.size() - 2)) {
    if (c == ' ')
      words.emplace_back();
    else
      words.back() += c;
  }
  if (words[1] == "UNKNOWN") return ProxyHeader();
  if (words.size() != 6 || (words[1] != "TCP4" && words[1] != "TCP6")) return malformed_proxy_header();
  const Result<wire::IpRange> source = wire::parse_ip_range(words[2]);
  if (!source || source->first != source->last) return malformed_proxy_header();
  return ProxyHeader{0, source->first};
}

// Version 2 has the signature, one byte for version and command, one for address family and transport, a 16-bit
// length, and then the addresses (source first) and optional fields.
Result<ProxyHeader> parse_binary_header(std::string_view bytes) {
  constexpr size_t kFixedBytes = 16;
  constexpr uint8_t kLocalCommand = 0x20, kProxyCommand = 0x21, kTcp4 = 0x11, kTcp6 = 0x21;
  if (bytes.size() < kFixedBytes) return ProxyHeader{kFixedBytes - bytes.size(), std::nullopt};
  const auto byte = [bytes](size_t at) { return static_cast<uint8_t>(bytes[at]); };
  if (!bytes.starts_with(kBinarySignature) || (byte(12) != kLocalCommand && byte(12) != kProxyCommand))
    return malformed_proxy_header();
  const size_t length = size_t{byte(14)} << 8 | byte(15);
  if (bytes.size() < kFixedBytes + length) return ProxyHeader{kFixedBytes + length - bytes.size(), std::nullopt};
  if (byte(12) == kLocalCommand || (byte(13) != kTcp4 && byte(13) != kTcp6)) return ProxyHeader();

  const size_t address_bytes = byte(13) == kTcp4 ? 4 : 16;
  if (length < 2 * address_bytes + 4) return malformed_proxy_header();
  wire::IpAddress source{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};
  std::copy_n(bytes.begin() + kFixedBytes, address_bytes, source.end() - address_bytes);
  return ProxyHeader{0, source};
}

}  // namespace

Result<ProxyHeader> parse_proxy_header(std::string_view bytes) {
  if (bytes.size() < kTextSignature.size()) return ProxyHeader{kTextSignature.size() - bytes.size(), std::nullopt};
  if (bytes.starts_with(kTextSignature)) return parse_text_header(bytes);
  if (bytes.starts_with(kBinarySignature.substr(0, kTextSignature.size()))) return parse_binary_header(bytes);
  return malformed_proxy_header();
}

}  // namespace helium::proxy
