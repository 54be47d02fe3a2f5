// Goal: the server speaks TLS and plain HTTP on one port, and the client sends nothing to a server that it cannot
// verify. Method: the real client and server on loopback, with certificates from temporary CAs.
#include "common/http/tls.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <atomic>

#include "common/http/basic_server.h"
#include "common/http/remote_client.h"
#include "common/io/durable_file.h"

namespace helium::http {
namespace {

class TlsServer : public ::testing::Test {
 protected:
  void SetUp() override {
    const TlsContext context = *server_tls(*auth::issue_server_certificate(dir_ / "ca", "db.localhost", "test"));
    Fd listener = *tcp_listen({"127.0.0.1", 0});
    port_ = local_port(listener);
    const auto echo = [this](const Request& request) {
      ++requests_;
      return Response{request.is_tls ? 201 : 200, request.body + request.body};
    };
    server_ = *BasicServer::start(
        std::move(listener), {.handler = echo,
                              .make_error = [](int status, const std::string& text) { return Response{status, text}; },
                              .tls_context = [context] { return context; }});
  }
  void TearDown() override { std::filesystem::remove_all(dir_); }
  TlsContext trusting(const std::string& ca) {
    EXPECT_TRUE(auth::ensure_ca(dir_ / ca));
    return *client_tls(*read_text_file(dir_ / ca / "ca.crt"));
  }
  Result<Response> post(const std::string& host, TlsContext tls, const std::string& body = "x") const {
    return request_remote({{host, port_}, std::move(tls), "key"}, "POST", "/", body, std::chrono::seconds(60));
  }

  const std::filesystem::path dir_ = ::testing::TempDir() + "helium-tls-" + std::to_string(::getpid());
  uint16_t port_ = 0;
  std::atomic<int> requests_ = 0;
  std::unique_ptr<BasicServer> server_;
};

TEST_F(TlsServer, OnePortServesTlsAndPlainHttp) {
  const std::string body(60'000, 'b');
  for (const char* host : {"127.0.0.1", "localhost", "api.db.localhost"}) {
    const Result<Response> response = post(host, trusting("ca"), body);
    ASSERT_TRUE(response) << response.error().message;
    EXPECT_EQ(response->status, 201);
    EXPECT_TRUE(response->body == body + body);
  }
  EXPECT_EQ(post("127.0.0.1", nullptr)->status, 200);
  EXPECT_EQ(post("127.0.0.1", trusting("ca"), body + body)->status, 413);
}

TEST_F(TlsServer, AnUnverifiedServerGetsNoRequest) {
  EXPECT_THAT(post("127.0.0.1", trusting("other")).error().message, ::testing::HasSubstr("could not verify"));
  EXPECT_THAT(post("127.0.0.1", *client_tls("")).error().message, ::testing::HasSubstr("could not verify"));
  EXPECT_THAT(post("other.localhost", trusting("ca")).error().message, ::testing::HasSubstr("hostname mismatch"));
  EXPECT_FALSE(client_tls("not a certificate"));
  EXPECT_EQ(requests_, 0);
}

TEST_F(TlsServer, AMalformedHandshakeClosesOnlyItsConnection) {
  const Fd socket = *tcp_connect({"127.0.0.1", port_}, std::chrono::seconds(60));
  ASSERT_TRUE(send_all(socket, as_bytes(std::string(100, '\x16'))));
  Bytes space(100);
  EXPECT_EQ(recv_some(socket, space, std::chrono::seconds(60)).error().code, ErrorCode::kClosed);
  EXPECT_EQ(post("127.0.0.1", trusting("ca"))->status, 201);
}

}  // namespace
}  // namespace helium::http
