// Tests BasicServer with raw bytes: framing, limits, timeouts, thread shortage and shutdown.

#include "common/http/basic_server.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <latch>
#include <stdexcept>

#include "common/base/threads/thread.h"

namespace helium::http {
namespace {

using namespace std::chrono_literals;
using ::testing::EndsWith;
using ::testing::HasSubstr;
using ::testing::Not;
using ::testing::StartsWith;

class BasicServerTest : public ::testing::Test {
 protected:
  // The handler echoes the request. For the path /block it waits until the test releases it, and for /throw it throws.
  void start() {
    options_.handler = [this](const Request& request) {
      if (request.path.at(0) == "throw") throw std::runtime_error("secret");
      if (request.path.at(0) == "block") {
        handler_entered_.count_down();
        handler_released_.wait();
      }
      return Response{200, request.method + " " + request.path.at(0) + " " + request.peer + " " + request.body};
    };
    options_.make_error = [](int status, const std::string& message) { return Response{status, "error: " + message}; };
    Fd listener = tcp_listen({"127.0.0.1", 0}).value();
    address_ = {"127.0.0.1", local_port(listener)};
    server_ = BasicServer::start(std::move(listener), options_).value();
  }
  Fd send(std::string_view bytes) {
    Fd socket = tcp_connect(address_, 60s).value();
    EXPECT_TRUE(send_all(socket, as_bytes(bytes)));
    return socket;
  }
  // Reads until the input ends with `suffix`, or until the server closes the connection if `suffix` is empty.
  static std::string receive(const Fd& socket, std::string_view suffix = "") {
    std::string input;
    while (suffix.empty() || !input.ends_with(suffix)) {
      std::byte buffer[4096];
      const Result<size_t> size = recv_some(socket, buffer, 60s);
      if (!size) {
        EXPECT_EQ(size.error().code, ErrorCode::kClosed);
        break;
      }
      input.append(reinterpret_cast<const char*>(buffer), *size);
    }
    return input;
  }

  static constexpr std::string_view kLastRequest = "GET /last HTTP/1.1\r\nConnection: close\r\n\r\n";
  // The timeouts are one hour, so that they never expire by accident. Tests of the timeouts set shorter ones.
  BasicServer::Options options_{.limits = {.transfer_timeout = 1h, .idle_timeout = 1h}};
  std::latch handler_entered_{1}, handler_released_{1};
  HostPort address_;
  std::unique_ptr<BasicServer> server_;
};

TEST_F(BasicServerTest, PipelinedAndChunkedRequestsShareAConnection) {
  start();
  const std::string responses =
      receive(send("POST /a HTTP/1.1\r\nContent-Length: 3\r\n\r\none"
                   "PUT /b HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nt\r\n2\r\nwo\r\n0\r\n\r\n"
                   "HEAD /c HTTP/1.1\r\n\r\n" +
                   std::string(kLastRequest)));
  EXPECT_THAT(responses, HasSubstr("POST a 127.0.0.1 oneHTTP/1.1 200"));
  EXPECT_THAT(responses, HasSubstr("PUT b 127.0.0.1 twoHTTP/1.1 200"));
  EXPECT_THAT(responses, Not(HasSubstr("HEAD c")));
  EXPECT_THAT(responses, EndsWith("GET last 127.0.0.1 "));
}

TEST_F(BasicServerTest, MalformedAndOversizedRequestsAreRejectedAndCloseTheConnection) {
  start();
  const std::string post = "POST /a HTTP/1.1\r\n";
  for (const auto& [status, bytes] : std::initializer_list<std::pair<std::string, std::string>>{
           {"400", "\1\2\r\n\r\n"},
           {"400", "GET /a/../b HTTP/1.1\r\n\r\n"},
           {"400", post + "A: 1\r\na: 2\r\n\r\n"},
           {"400", post + "Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"},
           {"400", post + "Transfer-Encoding: xchunked\r\n\r\n"},
           {"413", post + "Content-Length: 65537\r\n\r\n"},
           {"413", post + "Transfer-Encoding: chunked\r\n\r\nfffff\r\n"},
           {"413", post + "Transfer-Encoding: chunked\r\n\r\n1;" + std::string(200'000, 'x')},
           {"431", post + "A: " + std::string(30'000, 'x')}}) {
    const std::string response = receive(send(bytes + std::string(kLastRequest)));
    EXPECT_THAT(response, StartsWith("HTTP/1.1 " + status)) << bytes.substr(0, 100);
    EXPECT_THAT(response, HasSubstr("error: "));
    EXPECT_THAT(response, Not(HasSubstr("GET last")));
  }
}

TEST_F(BasicServerTest, HeadersAreCheckedBeforeTheBodyIsRequested) {
  options_.check_headers = [](const Request& request) {
    return request.header("key") == "right" ? std::nullopt : std::optional(Response{401, ""});
  };
  options_.response_headers = {{"Extra", "yes"}};
  start();
  const std::string headers = "PUT /a HTTP/1.1\r\nContent-Length: 4\r\nExpect: 100-continue\r\n";
  const std::string rejection = receive(send(headers + "Key: wrong\r\n\r\n"));
  EXPECT_THAT(rejection, StartsWith("HTTP/1.1 401"));
  EXPECT_THAT(rejection, HasSubstr("\r\nExtra: yes\r\n"));

  const Fd socket = send(headers + "Key: right\r\n\r\n");
  EXPECT_EQ(receive(socket, "\r\n\r\n"), "HTTP/1.1 100 Continue\r\n\r\n");
  ASSERT_TRUE(send_all(socket, as_bytes("body")));
  EXPECT_THAT(receive(socket, "body"), StartsWith("HTTP/1.1 200"));
  ASSERT_TRUE(send_all(socket, as_bytes(kLastRequest)));
  EXPECT_THAT(receive(socket), StartsWith("HTTP/1.1 401")) << "every request on a connection is checked";
}

TEST_F(BasicServerTest, ALargeBodyIsReadOnlyAfterItIsAdmitted) {
  const auto admission = std::make_shared<int>();
  options_.limits.max_large_body_bytes = 1'000'000;
  options_.admit_large_body = [&](const Request& request, uint64_t bytes) -> BasicServer::BodyAdmission {
    if (request.header("key") != "right") return std::unexpected(Response{401, ""});
    EXPECT_EQ(bytes, 1'000'000u);
    return admission;
  };
  start();
  const std::string put = "PUT /a HTTP/1.1\r\n", right = put + "Key: right\r\n";
  const std::string length = "Content-Length: 1000000\r\n", body = std::string(999'997, 'x') + "end";
  EXPECT_THAT(receive(send(put + length + "\r\n")), StartsWith("HTTP/1.1 401"));
  EXPECT_THAT(receive(send(put + length + "\r\n" + body)), StartsWith("HTTP/1.1 401"));
  EXPECT_THAT(receive(send(right + "Content-Length: 1000001\r\n\r\n")), EndsWith("exceeds 1000000 bytes"));
  EXPECT_THAT(receive(send(right + "Transfer-Encoding: chunked\r\n\r\n10001\r\n")), EndsWith("exceeds 65536 bytes"));
  EXPECT_THAT(receive(send(right + length + "\r\n" + body + std::string(kLastRequest))),
              HasSubstr(" " + body + "HTTP"));

  const Fd socket = send(right + length + "Expect: 100-continue\r\n\r\n");
  receive(socket, "100 Continue\r\n\r\n");
  EXPECT_EQ(admission.use_count(), 2);
  ASSERT_TRUE(send_all(socket, as_bytes(body)));
  EXPECT_THAT(receive(socket, "xend"), StartsWith("HTTP/1.1 200"));
  EXPECT_EQ(admission.use_count(), 1);
}

TEST_F(BasicServerTest, AnExceptionInTheHandlerGives500) {
  start();
  const std::string response = receive(send("GET /throw HTTP/1.1\r\n\r\n"));
  EXPECT_THAT(response, StartsWith("HTTP/1.1 500"));
  EXPECT_THAT(response, Not(HasSubstr("secret")));
}

TEST_F(BasicServerTest, SlowClientsOccupyNoWorkerAndTheSlowestIsClosedAtTheLimit) {
  options_.limits.max_workers = 1;
  options_.limits.max_connections = 2;
  start();
  const Fd slowest = send("GET /"), slow = send("PUT /a HTTP/1.1\r\nContent-Length: 2\r\n\r\nx");
  EXPECT_THAT(receive(send(kLastRequest)), StartsWith("HTTP/1.1 200"));
  EXPECT_EQ(receive(slowest), "");
  ASSERT_TRUE(send_all(slow, as_bytes("y")));
  EXPECT_THAT(receive(slow, "xy"), StartsWith("HTTP/1.1 200"));
}

TEST_F(BasicServerTest, AConnectionThatIsBeingHandledIsNotClosedAtTheLimit) {
  options_.limits.max_connections = 1;
  start();
  const Fd blocked = send("GET /block HTTP/1.1\r\nConnection: close\r\n\r\n");
  handler_entered_.wait();
  EXPECT_EQ(receive(send("")), "");
  handler_released_.count_down();
  EXPECT_THAT(receive(blocked), StartsWith("HTTP/1.1 200"));
}

TEST_F(BasicServerTest, ASilentClientTimesOutButAHandlerDoesNot) {
  options_.limits.idle_timeout = 500ms;
  start();
  const Fd blocked = send("GET /block HTTP/1.1\r\nConnection: close\r\n\r\n");
  handler_entered_.wait();
  EXPECT_EQ(receive(send("GET /")), "");
  handler_released_.count_down();
  EXPECT_THAT(receive(blocked), StartsWith("HTTP/1.1 200"));
}

TEST_F(BasicServerTest, AClientThatTricklesBytesTimesOut) {
  options_.limits.transfer_timeout = 100ms;
  start();
  const Fd socket = send("GET /");
  while (!is_readable(socket) && send_all(socket, as_bytes("x"))) std::this_thread::sleep_for(5ms);
  EXPECT_EQ(receive(socket), "");
}

TEST_F(BasicServerTest, WithoutFreeThreadsOnlyAServerWithReservedWorkersHandlesRequests) {
  for (const size_t reserved_workers : {0, 1}) {
    options_.limits.reserved_workers = reserved_workers;
    start();
    simulate_thread_limit = true;
    EXPECT_THAT(receive(send(kLastRequest)), StartsWith(reserved_workers == 0 ? "HTTP/1.1 503" : "HTTP/1.1 200"));
    EXPECT_FALSE(BasicServer::start(tcp_listen({"127.0.0.1", 0}).value(), options_));
    simulate_thread_limit = false;
    EXPECT_THAT(receive(send(kLastRequest)), StartsWith("HTTP/1.1 200"));
  }
}

TEST_F(BasicServerTest, ShutdownClosesIdleConnectionsAndSendsPendingResponses) {
  start();
  const Fd idle = send("GET /"), blocked = send("GET /block HTTP/1.1\r\n\r\n");
  handler_entered_.wait();
  std::thread shutdown([this] { server_.reset(); });
  EXPECT_EQ(receive(idle), "");
  EXPECT_FALSE(tcp_connect(address_, 60s));
  handler_released_.count_down();
  EXPECT_THAT(receive(blocked), EndsWith("GET block 127.0.0.1 "));
  shutdown.join();
}

}  // namespace
}  // namespace helium::http
