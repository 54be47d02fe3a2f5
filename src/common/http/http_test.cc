// Tests the server and the client together.
//
// This program overrides accept(), for libraries too, so that a test can make it fail as the kernel does when memory or
// the system's file table is exhausted.

#include <gtest/gtest.h>
#include <prometheus/counter.h>
#include <prometheus/registry.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <atomic>
#include <string>
#include <thread>

#include "common/http/client.h"
#include "common/http/server.h"
#include "common/io/net.h"

namespace {
std::atomic<int> accept_fails_with{0};  // The errno with which the next accept() fails, once.
}

extern "C" int accept4(int socket, sockaddr* address, socklen_t* size, int flags) {
  if (const int error = accept_fails_with.exchange(0); error != 0) {
    errno = error;
    return -1;
  }
  return static_cast<int>(::syscall(SYS_accept4, socket, address, size, flags));
}
extern "C" int accept(int socket, sockaddr* address, socklen_t* size) { return accept4(socket, address, size, 0); }

namespace helium::http {
namespace {

using namespace std::chrono_literals;

class Http : public ::testing::Test {
 protected:
  void SetUp() override {
    registry_ = std::make_shared<prometheus::Registry>();
    server_ = std::make_unique<Server>(registry_);
    server_->route("GET", "/v1/tenant/:tenant_id/timeline/:timeline_id", [](const Request& request) {
      return Response{200, request.params.at("tenant_id") + "|" + request.params.at("timeline_id") + "|" +
                               (request.query.contains("at") ? request.query.at("at") : "-")};
    });
    server_->route("POST", "/v1/echo", [](const Request& request) { return Response{201, request.body}; });
    server_->route("PUT", "/v1/missing", [](const Request&) {
      return error_response(Error{ErrorCode::kNotFound, "timeline \"x\" is not here"});
    });
    const auto started = server_->start({"127.0.0.1", 0});
    ASSERT_TRUE(started) << started.error().message;
    address_ = {"127.0.0.1", server_->port()};
  }
  std::shared_ptr<prometheus::Registry> registry_;
  std::unique_ptr<Server> server_;
  HostPort address_;
};

TEST_F(Http, ParametersQueriesAndBodiesArrive) {
  EXPECT_EQ(expect_ok(request(address_, "GET", "/v1/tenant/ab/timeline/cd?at=0/1")), "ab|cd|0/1");
  EXPECT_EQ(expect_ok(request(address_, "GET", "/v1/tenant/ab/timeline/cd")), "ab|cd|-");
  const auto echoed = request(address_, "POST", "/v1/echo", "{\"a\":1}");
  ASSERT_TRUE(echoed);
  EXPECT_EQ(echoed->status, 201);
  EXPECT_EQ(echoed->body, "{\"a\":1}");
}

TEST_F(Http, ARouteMatchesOnlyItsMethodAndItsWholePath) {
  for (const char* path :
       {"/v1/echo", "/v1/tenant/a/timeline", "/v1/tenant//timeline/b", "/v1/tenant/a/timeline/b/c"}) {
    const auto response = request(address_, "GET", path);
    ASSERT_TRUE(response);
    EXPECT_EQ(response->status, 404) << path;
    EXPECT_FALSE(is_foreign_error(*response));
  }
}

TEST_F(Http, ErrorsKeepTheirHintButNotTheirDetail) {
  const Response response = error_response({ErrorCode::kExists, "message", "detail", "Hint."});
  EXPECT_EQ(response.body, R"({"hint":"Hint.","msg":"message"})");
  const Error error = expect_ok(response).error();
  EXPECT_EQ(error.message, "message");
  EXPECT_EQ(error.hint, "Hint.");
  EXPECT_EQ(error_response({ErrorCode::kExists, "message"}).body, R"({"msg":"message"})");
}

TEST_F(Http, ErrorsKeepTheirCodeAndText) {
  const auto missing = expect_ok(request(address_, "PUT", "/v1/missing", "{}"));
  ASSERT_FALSE(missing);
  EXPECT_EQ(missing.error().code, ErrorCode::kNotFound);
  EXPECT_EQ(missing.error().message, "timeline \"x\" is not here");
  const auto unknown_path = expect_ok(request(address_, "GET", "/v1/nowhere"));
  ASSERT_FALSE(unknown_path);
  EXPECT_EQ(unknown_path.error().code, ErrorCode::kNotFound);
  for (const auto& [code, status] : std::initializer_list<std::pair<ErrorCode, int>>{{ErrorCode::kInvalid, 400},
                                                                                     {ErrorCode::kExists, 409},
                                                                                     {ErrorCode::kUnavailable, 503},
                                                                                     {ErrorCode::kTimeout, 503},
                                                                                     {ErrorCode::kInternal, 500}}) {
    EXPECT_EQ(error_response(Error{code, "x"}).status, status);
  }
  EXPECT_EQ(error_response(Error{ErrorCode::kInvalid, "'\xff' is not an id"}).status, 400);
}

// A server belongs to the cluster that was set for its process when the server started.
TEST_F(Http, ARequestFromAnotherClusterIsRejectedWithBothNames) {
  set_own_cluster({"1111", "/one"});
  Server server(registry_);
  const Status started = server.start({"127.0.0.1", 0});
  const HostPort address{"127.0.0.1", server.port()};
  const auto response = request(address, "GET", "/v1/status");
  set_own_cluster({"2222", "/t wo"});
  const auto other_cluster_response = request(address, "GET", "/v1/status");
  const auto server_without_cluster = expect_ok(request(address_, "GET", "/v1/status"));
  set_own_cluster({});
  const auto client_without_cluster = expect_ok(request(address, "GET", "/v1/status"));
  ASSERT_TRUE(started && response && other_cluster_response);
  EXPECT_EQ(response->status, 200);
  EXPECT_EQ(response->cluster, (ClusterIdentity{"1111", "/one"}));
  EXPECT_EQ(other_cluster_response->status, 421);
  EXPECT_NE(other_cluster_response->body.find("cluster 1111 in '/one', not to cluster 2222 in '/t wo'"),
            std::string::npos)
      << other_cluster_response->body;
  EXPECT_TRUE(server_without_cluster);
  EXPECT_TRUE(client_without_cluster);
}

TEST_F(Http, StatusAndMetricsNeedNoRoute) {
  EXPECT_EQ(expect_ok(request(address_, "GET", "/v1/status")), "{}");
  server_->set_status([] { return std::string("{\"status\":\"running\"}"); });
  EXPECT_EQ(expect_ok(request(address_, "GET", "/v1/status")), "{\"status\":\"running\"}");
  prometheus::BuildCounter().Name("helium_test_total").Help("x").Register(*registry_).Add({}).Increment(3);
  const auto metrics = expect_ok(request(address_, "GET", "/metrics"));
  ASSERT_TRUE(metrics);
  EXPECT_NE(metrics->find("helium_test_total 3"), std::string::npos) << *metrics;
}

TEST_F(Http, StartFailsOnAUsedPortAndAStoppedServerIsUnavailable) {
  Server second(registry_);
  const auto started = second.start(address_);
  ASSERT_FALSE(started);
  EXPECT_NE(started.error().message.find("in use"), std::string::npos);
  server_->stop();
  const auto after_stop = request(address_, "GET", "/v1/status", "", 1s);
  ASSERT_FALSE(after_stop);
  EXPECT_EQ(after_stop.error().code, ErrorCode::kUnavailable);
}

TEST_F(Http, TheServerRecoversFromAcceptFailures) {
  for (const int error : {ENFILE, EMFILE, ENOMEM, ENOBUFS, EPERM, ECONNABORTED, EPROTO}) {
    accept_fails_with = error;
    (void)request(address_, "GET", "/v1/status");
    while (accept_fails_with != 0) std::this_thread::sleep_for(1ms);
    EXPECT_TRUE(expect_ok(request(address_, "GET", "/v1/status"))) << strerror(error);
  }
  accept_fails_with = ENFILE;
  (void)request(address_, "GET", "/v1/status");
  while (accept_fails_with != 0) std::this_thread::sleep_for(1ms);
  server_->stop();  // This must not hang.
}

// Sends raw bytes as one request and returns everything that the server sends back.
std::string send_raw_request(const HostPort& address, std::string_view bytes) {
  auto socket = tcp_connect(address, 5s);
  if (!socket || !send_all(*socket, as_bytes(bytes))) return "";
  std::string response;
  std::byte buffer[4096];
  while (const auto n = recv_some(*socket, buffer, 5s)) {
    if (*n == 0) break;
    response.append(reinterpret_cast<const char*>(buffer), *n);
  }
  return response;
}

TEST_F(Http, RequestsFromWebPagesAreRejected) {
  const auto get = [&](const std::string& headers) {
    return send_raw_request(address_, "GET /v1/status HTTP/1.1\r\n" + headers + "\r\n");
  };
  const std::string server_address = to_string(address_);
  EXPECT_TRUE(get("Host: " + server_address + "\r\n").starts_with("HTTP/1.1 200"));
  EXPECT_TRUE(get("Host: localhost:1\r\n").starts_with("HTTP/1.1 200"));
  EXPECT_TRUE(
      get("Host: " + server_address + "\r\nOrigin: http://" + server_address + "\r\n").starts_with("HTTP/1.1 200"));
  EXPECT_TRUE(get("Host: evil.example\r\n").starts_with("HTTP/1.1 403"))
      << "a foreign host name must be rejected, to prevent DNS rebinding";
  EXPECT_TRUE(get("Host: " + server_address + "\r\nOrigin: http://evil.example\r\n").starts_with("HTTP/1.1 403"));
  EXPECT_TRUE(get("Host: " + server_address + "\r\nOrigin: null\r\n").starts_with("HTTP/1.1 403"));
  const std::string inner = "POST /v1/echo HTTP/1.1\r\nHost: " + server_address + "\r\nContent-Length: 3\r\n\r\nabc";
  const std::string smuggled = send_raw_request(
      address_, "POST /v1/echo HTTP/1.1\r\nHost: " + server_address + "\r\nOrigin: http://evil.example\r\n" +
                    "Content-Length: " + std::to_string(inner.size()) + "\r\n\r\n" + inner);
  EXPECT_TRUE(smuggled.empty() || smuggled.starts_with("HTTP/1.1 403")) << smuggled;
  EXPECT_EQ(smuggled.find("201"), std::string::npos)
      << "the body of a rejected request must not be parsed as another request";
}

TEST_F(Http, BodiesAreBounded) {
  const auto post = [&](const std::string& headers) {
    return send_raw_request(address_, "POST /v1/echo HTTP/1.1\r\nHost: localhost\r\n" + headers + "\r\n");
  };
  EXPECT_TRUE(post("Content-Length: 99999999999\r\n").starts_with("HTTP/1.1 413"));
  EXPECT_TRUE(post("Transfer-Encoding: chunked\r\n").starts_with("HTTP/1.1 411"));
  EXPECT_TRUE(post("Content-Encoding: gzip\r\nContent-Length: 0\r\n").starts_with("HTTP/1.1 411"));
  const auto large = request(address_, "POST", "/v1/echo", std::string(1 << 20, 'x'));
  ASSERT_TRUE(large);
  EXPECT_EQ(large->body.size(), size_t{1} << 20);
}

}  // namespace
}  // namespace helium::http
