// Goal: a URL never makes helium send an API key to another machine without TLS. Method: examples.
#include "cli/remote/contexts.h"

#include <gtest/gtest.h>

namespace helium::cli {
namespace {

TEST(ServerUrl, DefaultsAreFilledIn) {
  const ServerUrl plain = *parse_server_url("https://db.example.org");
  EXPECT_EQ(to_string(plain.address) + plain.base_path, "db.example.org:443/api/v2");
  const ServerUrl full = *parse_server_url("http://127.0.0.1:7480/helium/api/v2/");
  EXPECT_EQ(to_string(full.address) + full.base_path, "127.0.0.1:7480/helium/api/v2");
  EXPECT_TRUE(plain.is_tls);
  EXPECT_FALSE(full.is_tls);
}

TEST(ServerUrl, MalformedAndUnencryptedUrlsAreRefused) {
  for (const char* url : {"", "db.example.org", "https://", "https://a:0", "https://a:70000", "https://user@a",
                          "https://a/b c", "http://10.0.0.1", "http://127.0.0.1.example.org", "http://notlocalhost"})
    EXPECT_FALSE(parse_server_url(url)) << url;
}

}  // namespace
}  // namespace helium::cli
