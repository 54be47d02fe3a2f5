#include "proxy/session/proxy_header.h"

#include <gtest/gtest.h>

#include <string>

namespace helium::proxy {
namespace {

using namespace std::string_literals;

const std::string kVersion2 = "\r\n\r\n\0\r\nQUIT\n"s;

// Reads a header as the proxy does, and checks that it reads no byte after it.
Result<ProxyHeader> read_header(const std::string& header) {
  const std::string stream = header + std::string(200, 'x');
  for (size_t size = 0;;) {
    const Result<ProxyHeader> parsed = parse_proxy_header(stream.substr(0, size));
    if (!parsed) return parsed;
    if (parsed->missing_bytes == 0) {
      EXPECT_EQ(size, header.size());
      return parsed;
    }
    size += parsed->missing_bytes;
  }
}

TEST(ProxyHeader, GivesTheSourceInBothVersions) {
  const wire::IpAddress source = wire::parse_ip_range("192.0.2.7")->first;
  EXPECT_EQ(read_header("PROXY TCP4 192.0.2.7 192.0.2.1 1234 443\r\n").value().source, source);
  EXPECT_EQ(read_header(kVersion2 + "\x21\x11\0\x0f\xc0\0\2\7\xc0\0\2\1\4\xd2\1\xbb\4\0\0"s).value().source, source);
  EXPECT_EQ(read_header("PROXY TCP6 2001:db8::7 ::1 1 2\r\n").value().source,
            wire::parse_ip_range("2001:db8::7")->first);
  EXPECT_FALSE(read_header("PROXY UNKNOWN\r\n").value().source);
  EXPECT_FALSE(read_header(kVersion2 + "\x20\0\0\0"s).value().source);
}

TEST(ProxyHeader, RefusesAnythingElse) {
  for (const std::string& header : {"GET / "s, "PROXY "s, "PROXY \r\n"s, "PROXY TCP4 10.0.0.0/8 10.0.0.1 1 2\r\n"s,
                                    kVersion2 + "\x21\x11\0\4"s, kVersion2 + "\x31\x11\0\0"s}) {
    EXPECT_FALSE(read_header(header)) << header;
  }
}

}  // namespace
}  // namespace helium::proxy
