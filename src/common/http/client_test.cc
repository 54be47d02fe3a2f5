// Tests the client against a server that sends fixed bytes.

#include "common/http/client.h"

#include <gtest/gtest.h>

#include <thread>

namespace helium::http {
namespace {

// Makes a request to a server that sends `response_bytes` and closes the connection. Stores the request's headers.
Result<Response> request_from_fake(const std::string& response_bytes, const std::string& path = "/v1/status",
                                   std::string* request_headers = nullptr) {
  const Fd listener = tcp_listen({"127.0.0.1", 0}).value();
  const std::jthread server([&] {
    const Fd socket = tcp_accept(listener).value();
    std::string headers;
    for (std::byte byte; !headers.ends_with("\r\n\r\n") && recv_exact(socket, {&byte, 1});) {
      headers += static_cast<char>(byte);
    }
    if (request_headers != nullptr) *request_headers = headers;
    (void)send_all(socket, as_bytes(response_bytes));
  });
  return request({"127.0.0.1", local_port(listener)}, "POST", path);
}

TEST(HttpClient, ReadsBodiesOfEveryFraming) {
  for (const char* response : {"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nab", "HTTP/1.0 200 OK\r\n\r\nab",
                               "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n1\r\nb\r\n0\r\n\r\n"}) {
    EXPECT_EQ(expect_ok(request_from_fake(response)), "ab") << response;
  }
}

TEST(HttpClient, EscapesThePathAndSendsALengthForAnEmptyBody) {
  std::string headers;
  ASSERT_TRUE(request_from_fake("HTTP/1.1 204 No Content\r\n\r\n", "/a b\r\n?c=1+2&d=%2F", &headers));
  EXPECT_TRUE(headers.starts_with("POST /a%20b%0D%0A?c=1%2B2&d=%2F HTTP/1.1\r\n")) << headers;
  EXPECT_TRUE(headers.contains("\r\nContent-Length: 0\r\n")) << headers;
}

TEST(HttpClient, AMissingOrIncompleteResponseIsATimeout) {
  for (const char* response : {"", "HTTP/1.1 2", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\na"}) {
    const Result<Response> result = request_from_fake(response);
    ASSERT_FALSE(result) << response;
    EXPECT_EQ(result.error().code, ErrorCode::kTimeout) << response;
  }
  const Fd silent = tcp_listen({"127.0.0.1", 0}).value();
  const Result<Response> result = request({"127.0.0.1", local_port(silent)}, "GET", "/", "", Timeout(50));
  ASSERT_FALSE(result);
  EXPECT_EQ(result.error().code, ErrorCode::kTimeout);
}

TEST(HttpClient, AResponseInAnotherProtocolIsNotATimeout) {
  for (const char* response : {"SSH-2.0\r\n", "\x15\x03\x01", "HTTP/1.1 abc\r\n\r\n"}) {
    const Result<Response> result = request_from_fake(response);
    ASSERT_FALSE(result) << response;
    EXPECT_EQ(result.error().code, ErrorCode::kCorrupt) << response;
  }
}

TEST(HttpClient, TheResponseOfAnUntrustedServerIsLimited) {
  for (const std::string& rest : {std::string("Content-Length: 16777217\r\n\r\n"), "\r\n" + std::string(17 << 20, 'x'),
                                  "A: " + std::string(100'000, 'x')}) {
    const Result<Response> result = request_from_fake("HTTP/1.1 200 OK\r\n" + rest);
    ASSERT_FALSE(result);
    EXPECT_EQ(result.error().code, ErrorCode::kCorrupt) << result.error().message;
  }
}

TEST(HttpClient, RecognizesErrorsOfOtherPrograms) {
  EXPECT_TRUE(is_foreign_error({404, "<html>"}));
  EXPECT_TRUE(is_foreign_error({500, R"({"msg": 1})"}));
  EXPECT_FALSE(is_foreign_error({404, R"({"msg": "HTTP status 1"})"}));
  EXPECT_FALSE(is_foreign_error({200, "<html>"}));
}

}  // namespace
}  // namespace helium::http
