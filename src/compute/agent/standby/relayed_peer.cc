#include "compute/agent/standby/relayed_peer.h"

#include <fcntl.h>

#include <bit>
#include <span>

#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"
#include "common/wire/relay/relay.h"
#include "compute/agent/sandbox/gateway_client.h"

namespace helium::agent {
namespace {

struct RelayExchange {
  Fd socket;
  wire::RelayResponse response;
};

Result<Fd> send_relay_frame(const std::string& frame, Timeout timeout) {
  if (is_sandboxed()) return call_gateway("relay " + frame.substr(sizeof(uint32_t)), timeout);
  HELIUM_ASSIGN(const Fd endpoints, open_file("..", O_PATH | O_DIRECTORY));
  HELIUM_ASSIGN(Fd socket, connect_blocking_in(endpoints, wire::kAgentsRelaySocket));
  HELIUM_TRY(send_all(socket, as_bytes(frame)));
  return socket;
}

Result<RelayExchange> send_to_relay(const wire::RelayRequest& request, Timeout timeout) {
  HELIUM_ASSIGN(Fd socket, send_relay_frame(wire::encode_relay_request(request), timeout));
  set_recv_timeout(socket, timeout);
  uint32_t length = 0;
  HELIUM_TRY(recv_exact(socket, std::as_writable_bytes(std::span(&length, 1))));
  if (std::byteswap(length) > wire::kRelayMessageBytes)
    return fail(ErrorCode::kCorrupt, "a message of the relay is too long");
  std::string text(std::byteswap(length), '\0');
  HELIUM_TRY(recv_exact(socket, std::as_writable_bytes(std::span(text))));
  HELIUM_ASSIGN(wire::RelayResponse response, wire::parse_relay_response(text));
  return RelayExchange{std::move(socket), std::move(response)};
}

Result<RelayExchange> send_to_peer(const HostPort& api, wire::RelayRequest request, Timeout timeout) {
  const std::string ids = api.host.substr(wire::kRelayedAgentPrefix.size());
  request.argument = ids.substr(0, ids.find('/'));
  request.id = ids.substr(ids.find('/') + 1);
  return send_to_relay(request, timeout);
}

}  // namespace

wire::RelayResponse call_relay(const wire::RelayRequest& request, Timeout timeout) {
  const Result<RelayExchange> exchange = send_to_relay(request, timeout);
  return exchange ? exchange->response : wire::RelayResponse{wire::RelayStatus::kUnavailable, exchange.error().message};
}

bool is_relayed(const HostPort& api) { return api.host.starts_with(wire::kRelayedAgentPrefix); }

Result<std::string> fetch_relayed_status(const HostPort& api, Timeout timeout) {
  HELIUM_ASSIGN(const RelayExchange exchange, send_to_peer(api, {.kind = wire::RelayKind::kPeerStatus}, timeout));
  if (exchange.response.is_ok()) return exchange.response.body;
  const bool is_silent = exchange.response.status == wire::RelayStatus::kUnavailable;
  return fail(is_silent ? ErrorCode::kTimeout : ErrorCode::kUnavailable, exchange.response.body);
}

Result<Fd> connect_to_relayed_postgres(const HostPort& api, uint16_t pg_port, Timeout timeout) {
  HELIUM_ASSIGN(RelayExchange exchange,
                send_to_peer(api, {.kind = wire::RelayKind::kPeerPostgres, .port = pg_port}, timeout));
  if (!exchange.response.is_ok()) return fail(ErrorCode::kUnavailable, exchange.response.body);
  return std::move(exchange.socket);
}

}  // namespace helium::agent
