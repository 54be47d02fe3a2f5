// Tests connections between nodes. A connection to 127.0.0.2 comes from 127.0.0.1, so both ends take it for remote. The
// process has one identity, so one end of each test uses Channel directly.

#include "common/auth/transport.h"

#include <gtest/gtest.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <fstream>
#include <future>
#include <mutex>
#include <random>
#include <thread>

#include "common/auth/credentials.h"
#include "common/base/testing/source_dir.h"
#include "common/io/durable_file.h"

namespace helium::auth {
namespace {

using namespace std::chrono_literals;
using Side = Channel::Side;

const SecretKey kSigner{{1}}, kOwnKey{{2}}, kOtherKey{{3}}, kThirdKey{{4}};

Credentials credentials_of_node_1() {
  return {{.keys = {kSigner.public_key()},
           .nodes = {{1, {"127.0.0.1", {kOwnKey.public_key()}}},
                     {2, {"127.0.0.2", {kOtherKey.public_key()}}},
                     {3, {"fd00::3", {kThirdKey.public_key(), kSigner.public_key()}}}}},
          sign_token(kSigner, {.role = Role::kSafekeeper, .number = 7, .node = 1}),
          "",
          kOwnKey};
}

class Transport : public ::testing::Test {
 protected:
  void SetUp() override {
    write_credentials();
    load_credentials(file_).value();
  }
  void TearDown() override {
    load_credentials("").value();
    std::filesystem::remove(file_);
  }
  void write_credentials() { std::ofstream(file_) << encode_credentials(credentials_); }
  HostPort address() const { return {"127.0.0.2", local_port(listener_)}; }

  // Connects with this process's credentials to a server that has `key`.
  std::pair<Result<Channel>, Channel> connect_to(const SecretKey& key) {
    auto client = std::async([this] { return connect_to_daemon(address(), own_client_token(), 60s); });
    Channel server(tcp_accept(listener_).value());
    (void)server.start_tls(make_node_tls(key), Side::kServer, 60s);
    return {client.get(), std::move(server)};
  }
  // Accepts, with this process's credentials, a client that has `key`.
  Peer accept_from(const std::optional<SecretKey>& key, std::string_view prefix = "") {
    auto client = std::async([&] {
      Channel channel(tcp_connect(address(), 60s).value());
      std::byte response[1];
      EXPECT_TRUE(prefix.empty() || (channel.send_all(as_bytes(prefix)) && channel.recv_exact(response)));
      EXPECT_TRUE(channel.start_tls(make_node_tls(key), Side::kClient, 60s));
      return channel;
    });
    Channel server(tcp_accept(listener_).value());
    EXPECT_TRUE(accept_client(server, 60s));
    return server.peer();
  }

  Credentials credentials_ = credentials_of_node_1();
  const std::filesystem::path file_ =
      std::filesystem::temp_directory_path() / ("helium-credentials-" + std::to_string(random_u64()));
  const Fd listener_ = tcp_listen({"127.0.0.2", 0}).value();
};

TEST(NodeCredentials, MatchTheGoldenFile) {
  const std::string golden = read_text_file(source_path("tests/compat/credentials_with_nodes_v1")).value_or("");
  EXPECT_EQ(encode_credentials(credentials_of_node_1()), golden);
  EXPECT_TRUE(decode_credentials(golden) == credentials_of_node_1());
}

TEST(NodeCredentials, TheSignatureCoversTheNode) {
  const std::string token = credentials_of_node_1().token;
  const PublicKey keys[] = {kSigner.public_key()};
  EXPECT_EQ(verify_token(token, keys).value().node, 1u);
  for (size_t i = 0; i < token.size(); ++i) {
    std::string changed = token;
    changed[i] = changed[i] == '1' ? '2' : '1';
    EXPECT_FALSE(verify_token(changed, keys)) << i;
  }
}

TEST_F(Transport, AClientAcceptsOnlyTheKeyOfTheNodeAtThatHost) {
  auto [client, server] = connect_to(kOtherKey);
  EXPECT_TRUE(client.value().is_encrypted());
  EXPECT_EQ(server.peer().key, kOwnKey.public_key());
  for (const SecretKey& wrong : {kThirdKey, kOwnKey, SecretKey{{9}}})
    EXPECT_EQ(connect_to(wrong).first.error().code, ErrorCode::kUnavailable);
}

TEST_F(Transport, ADaemonsTokenCountsOnlyFromItsOwnNode) {
  const auto accepts = [](Role role, NodeId node, const Peer& peer) {
    return authenticate(sign_token(kSigner, {.role = role, .node = node}), peer).has_value();
  };
  const Peer local, second = accept_from(kOtherKey), anonymous = accept_from(std::nullopt);
  EXPECT_TRUE(accepts(Role::kControl, 2, second));
  EXPECT_TRUE(accepts(Role::kControl, 1, local));
  EXPECT_FALSE(accepts(Role::kControl, 2, local));
  EXPECT_FALSE(accepts(Role::kControl, 1, second));
  EXPECT_FALSE(accepts(Role::kControl, 3, second));
  EXPECT_FALSE(accepts(Role::kControl, 1, anonymous));
  EXPECT_FALSE(accepts(Role::kControl, 0, local)) << "a token from before the cluster had nodes";
  EXPECT_TRUE(accepts(Role::kCompute, 2, anonymous));
  EXPECT_FALSE(accepts(Role::kCompute, 4, anonymous));
}

TEST_F(Transport, ARemoteClientMustUseTlsAndMayRequestItAsPostgresDoes) {
  EXPECT_TRUE(accept_from(std::nullopt, {"\0\0\0\x08\x04\xd2\x16\x2f", 8}).is_remote);
  const Fd client = tcp_connect(address(), 60s).value();
  ASSERT_TRUE(send_all(client, as_bytes("GET /v1/status HTTP/1.1\r\n\r\n")));
  Channel server(tcp_accept(listener_).value());
  EXPECT_FALSE(accept_client(server, 60s));
}

TEST_F(Transport, RemovingANodeEndsItsConnectionsButRenewingItsKeyDoesNot) {
  auto [client, server] = connect_to(kOtherKey);
  std::promise<void> revoked;
  const Caller caller = authenticate(sign_token(kSigner, {.role = Role::kCompute, .node = 3}), {}).value();
  const TokenWatch watch(
      caller, [&, once = std::make_shared<std::once_flag>()] { std::call_once(*once, [&] { revoked.set_value(); }); });
  credentials_.trust.nodes.erase(3);
  credentials_.trust.nodes[2].keys = {kThirdKey.public_key()};
  write_credentials();
  revoked.get_future().wait();
  std::byte byte[1]{};
  EXPECT_TRUE(server.send_all(byte) && client->recv_exact(byte));
  credentials_.trust.nodes.erase(2);
  write_credentials();
  EXPECT_EQ(client->recv_exact(byte).error().code, ErrorCode::kClosed);
}

// Sends a stream in parts of random sizes. Most sends are nonblocking, and many of them find the socket full.
void send_in_random_parts(Channel& channel, ByteView stream, uint32_t seed) {
  std::mt19937 random(seed);
  while (!stream.empty()) {
    const ByteView all = stream.first(std::min<size_t>(stream.size(), 1 + random() % (size_t{2} << random() % 19)));
    const size_t split = random() % (all.size() + 1);
    if (random() % 8 == 0) {
      ASSERT_TRUE(channel.send_all({all.first(split), {}, all.subspan(split)}));
      stream = stream.subspan(all.size());
      continue;
    }
    const size_t sent = channel.send_nonblocking({all.first(split), all.subspan(split)}).value();
    stream = stream.subspan(sent);
    if (pollfd writable{channel.fd().get(), POLLOUT, 0}; sent < all.size()) ::poll(&writable, 1, -1);
  }
}

// Receives as an event loop does: it waits for the socket unless the last receive filled its buffer.
Bytes receive_by_polling(Channel& channel, size_t total, uint32_t seed) {
  std::mt19937 random(seed);
  Bytes stream(total);
  for (size_t done = 0; done < total;) {
    const size_t space = std::min<size_t>(total - done, 1 + random() % (size_t{2} << random() % 18));
    const size_t size = channel.recv_nonblocking(MutableByteView(stream).subspan(done, space)).value();
    done += size;
    if (pollfd readable{channel.fd().get(), POLLIN, 0}; size < space) ::poll(&readable, 1, -1);
  }
  return stream;
}

TEST_F(Transport, BothDirectionsCarryAnyPartsAtOnceAlsoThroughAForwardedSocket) {
  Bytes stream(4 << 20);
  std::ranges::generate(stream, [random = std::minstd_rand(1)]() mutable { return static_cast<std::byte>(random()); });
  for (const bool is_forwarded : {false, true}) {
    auto connection = connect_to(kOtherKey);
    Channel &client = connection.first.value(), &server = connection.second;
    const int small = 32 << 10;
    for (Channel* each : {&client, &server})
      ::setsockopt(each->fd().get(), SOL_SOCKET, SO_SNDBUF, &small, sizeof(small));
    if (is_forwarded) client = Channel(plain_socket_for(std::move(client)).value());
    {
      const std::jthread up([&] { send_in_random_parts(client, stream, 1); });
      const std::jthread down([&] { send_in_random_parts(server, stream, 2); });
      auto uploaded = std::async([&] { return receive_by_polling(server, stream.size(), 3); });
      EXPECT_TRUE(receive_by_polling(client, stream.size(), 4) == stream);
      EXPECT_TRUE(uploaded.get() == stream);
    }
    client = Channel(Fd());
    EXPECT_EQ(server.recv_some(stream).error().code, ErrorCode::kClosed);
  }
}

TEST_F(Transport, BytesThatWereNotEncryptedEndTheConnection) {
  auto [client, server] = connect_to(kOtherKey);
  ASSERT_TRUE(send_all(server.fd(), as_bytes(std::string("\x17\x03\x03\x00\x20", 5) + std::string(32, 'x'))));
  std::byte byte[1];
  EXPECT_EQ(client->recv_exact(byte).error().code, ErrorCode::kClosed);
}

TEST_F(Transport, AConnectionWithinTheMachineIsPlainAlsoOverIpv6) {
  for (const char* host : {"127.0.0.1", "::1"}) {
    const Result<Fd> listener = tcp_listen({host, 0});
    if (!listener) GTEST_SKIP() << "this machine has no IPv6";
    const HostPort local = parse_host_port(helium::to_string(HostPort{host, local_port(*listener)})).value();
    EXPECT_EQ(local.host, host);
    auto client = std::async([&] { return connect_to_daemon(local, own_client_token(), 60s); });
    Channel server(tcp_accept(*listener).value());
    EXPECT_TRUE(accept_client(server, 60s) && !server.is_encrypted() && !server.peer().is_remote);
    EXPECT_FALSE(client.get().value().is_encrypted());
  }
}

}  // namespace
}  // namespace helium::auth
