#include "node/daemons/relay_client.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <bit>
#include <cstdlib>
#include <filesystem>

#include "common/auth/transport.h"
#include "common/base/threads/thread.h"
#include "common/io/accept_backoff.h"
#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"
#include "common/wire/proxy_link.h"

namespace helium::node {
namespace {

Status receive_within(auth::Channel& channel, MutableByteView bytes, Timeout timeout) {
  while (!bytes.empty()) {
    HELIUM_ASSIGN(const size_t size, channel.recv_some(bytes, timeout));
    bytes = bytes.subspan(size);
  }
  return {};
}

// Forwards each connection that `listener` accepts, until the listener is shut down.
void forward_connections(const Fd& listener, const state::NodeConfig& node, const wire::RelayRequest& request) {
  while (true) {
    Fd client(::accept4(listener.get(), nullptr, nullptr, SOCK_CLOEXEC));
    if (!client) {
      if (errno == EINVAL) return;
      std::this_thread::sleep_for(AcceptBackoff::kRetryDelay);
      continue;
    }
    Result<std::thread> thread = start_thread([local = auth::Channel(std::move(client)), node, request]() mutable {
      Result<auth::Channel> remote = open_relay_stream(node, request, std::chrono::seconds(10));
      if (remote) auth::forward_bytes(local, *remote);
    });
    if (thread) thread->detach();
  }
}

}  // namespace

bool runs_relay(const state::NodeConfig& node) {
  using enum state::NodeRole;
  return node.has_role(kControl) || node.has_role(kCompute) || node.has_role(kProxy);
}

Result<std::string> receive_relay_frame(auth::Channel& channel, Timeout timeout) {
  uint32_t length = 0;
  HELIUM_TRY(receive_within(channel, std::as_writable_bytes(std::span(&length, 1)), timeout));
  if (std::byteswap(length) > wire::kRelayMessageBytes)
    return fail(ErrorCode::kCorrupt, "a message of the relay is too long");
  std::string text(std::byteswap(length), '\0');
  HELIUM_TRY(receive_within(channel, std::as_writable_bytes(std::span(text)), timeout));
  return text;
}

Result<wire::RelayResponse> exchange_with_relay(auth::Channel& channel, wire::RelayRequest request, Timeout timeout) {
  request.token = auth::own_client_token().token;
  HELIUM_TRY(channel.send_all(as_bytes(wire::encode_relay_request(request))));
  HELIUM_ASSIGN(const std::string text, receive_relay_frame(channel, timeout));
  return wire::parse_relay_response(text);
}

Result<auth::Channel> open_relay_stream(const state::NodeConfig& node, const wire::RelayRequest& request,
                                        Timeout timeout) {
  HELIUM_ASSIGN(auth::Channel channel, auth::connect_to_daemon(relay_address(node), auth::own_client_token(), timeout));
  const Result<wire::RelayResponse> response = exchange_with_relay(channel, request, timeout);
  if (response && response->is_ok()) return channel;
  return fail(ErrorCode::kUnavailable, fmt::format("could not connect through the relay of node '{}': {}", node.name,
                                                   response ? response->body : response.error().message));
}

Result<std::unique_ptr<PostgresForwarder>> PostgresForwarder::start(const state::NodeConfig& node,
                                                                    const std::string& dir, uint16_t pg_port) {
  std::string path = "/tmp/helium-relay-XXXXXX";  // $TMPDIR could be too long for the address of a socket.
  if (::mkdtemp(path.data()) == nullptr) return fail_errno("create a directory in /tmp", errno);
  std::unique_ptr<PostgresForwarder> forwarder(new PostgresForwarder());
  forwarder->socket_dir_ = path + "/sock";
  HELIUM_TRY(make_dirs(forwarder->socket_dir_));
  HELIUM_ASSIGN(const Fd directory, open_file(forwarder->socket_dir_, O_RDONLY | O_DIRECTORY));
  const std::string name = wire::postgres_socket(pg_port);
  HELIUM_ASSIGN(forwarder->listener_, listen_in(directory, name));
  if (::fchmod(directory.get(), 0711) != 0 || ::fchmodat(directory.get(), name.c_str(), 0666, 0) != 0)
    return fail_errno("set the permissions of the forwarding socket", errno);
  ::fcntl(forwarder->listener_.get(), F_SETFL, 0);
  const wire::RelayRequest request{.kind = wire::RelayKind::kPostgres, .dir = dir, .port = pg_port};
  const auto serve = [&listener = forwarder->listener_, node, request] {
    forward_connections(listener, node, request);
  };
  HELIUM_ASSIGN(forwarder->thread_, start_thread(serve));
  return forwarder;
}

PostgresForwarder::~PostgresForwarder() {
  if (thread_.joinable()) {
    shutdown_socket(listener_);
    thread_.join();
  }
  std::error_code ignored;
  std::filesystem::remove_all(std::filesystem::path(socket_dir_).parent_path(), ignored);
}

}  // namespace helium::node
