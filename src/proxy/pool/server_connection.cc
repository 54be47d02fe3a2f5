#include "proxy/pool/server_connection.h"

#include <fmt/format.h>

#include "proxy/session/messages.h"

namespace helium::proxy {

std::unexpected<Refusal> client_has_left() {
  return refuse(kConnectionFailure, "canceling statement because the client has closed its connection");
}

// Collects the responses to one request.
class ServerConnection::Response : public ServerReceiver {
 public:
  Response(ServerConnection& server, const OnMessage& on_message) : server_(server), on_message_(on_message) {}

  Task<> on_data(std::string_view bytes) override {
    received_ += bytes;
    std::string_view rest = received_;
    while (!is_done && rest.size() >= wire::kMessageHeaderSize) {
      const size_t size = payload_size_of(rest), total = wire::kMessageHeaderSize + size;
      if (size > kMessageBytesMax) {
        abort(refuse(kProgramLimitExceeded, fmt::format("the response is larger than {} bytes", kMessageBytesMax)));
      } else if (rest.size() < total) {
        break;
      } else {
        handle(rest.substr(0, total));
        rest.remove_prefix(total);
      }
    }
    if (is_done && !rest.empty()) server_.close();
    received_.erase(0, received_.size() - rest.size());
    co_return;
  }

  void on_end() override {
    abort(outcome ? refuse(kConnectionFailure, "lost the connection to the endpoint's PostgreSQL server") : outcome);
  }

  ClientResult<void> outcome;
  bool is_done = false, is_ready = false;
  Signal done;

 private:
  void handle(std::string_view message) {
    const char type = message[0];
    const std::string_view payload = message.substr(wire::kMessageHeaderSize);
    if (type == 'S') {
      const auto [name, value] = parse_parameter_status(payload);
      server_.state.record_setting(name, value);
    } else if (type == 'E') {
      if (outcome) {
        outcome = std::unexpected(Refusal{std::string(error_field(payload, 'C')),
                                          std::string(error_field(payload, 'M')), "", std::string(message)});
      }
    } else if (type == 'Z') {
      server_.is_in_transaction_ = payload != "I";
      is_ready = true;
      finish();
    } else if (on_message_) {
      if (ClientResult<void> handled = on_message_(type, payload); !handled) abort(std::move(handled));
    }
  }

  void abort(ClientResult<void> error) {
    outcome = std::move(error);
    server_.close();
    finish();
  }

  void finish() {
    is_done = true;
    server_.receiver.reset();
    done.notify_all();
  }

  ServerConnection& server_;
  const OnMessage& on_message_;
  std::string received_;
};

ServerConnection::ServerConnection(Worker& worker, Backend backend) : worker_(worker), backend_(std::move(backend)) {
  const Bytes messages = backend_.login_messages.take();
  for (FieldReader fields(as_text(messages)); !fields.rest().empty();) {
    const std::string_view type = fields.bytes(1), payload = fields.bytes(fields.number(4) - 4);
    if (type != "S") continue;
    const auto [name, value] = parse_parameter_status(payload);
    state.record_setting(name, value);
  }
  state.defaults = state.reported;
}

Task<> ServerConnection::read(std::shared_ptr<ServerConnection> self) {
  stream().on_disconnect([self] {
    if (self->receiver) self->receiver->on_disconnect();
  });
  while (!is_closed_) {
    const std::string_view bytes = co_await stream().read_some();
    const std::shared_ptr<ServerReceiver> current = receiver;
    if (bytes.empty() || !current || is_closed_) break;
    co_await current->on_data(bytes);
  }
  close();
  if (const std::shared_ptr<ServerReceiver> last = std::exchange(receiver, nullptr)) last->on_end();
}

void ServerConnection::close() {
  if (std::exchange(is_closed_, true)) return;
  state.is_reusable = false;
  stream().shut_down();
}

Task<ClientResult<void>> ServerConnection::request(std::string_view messages, const OnMessage& on_message,
                                                   Clock::time_point deadline, Stream* client) {
  const auto has_client_left = [client] { return client != nullptr && client->has_peer_closed(); };
  if (has_client_left()) co_return client_has_left();
  const auto response = std::make_shared<Response>(*this, on_message);
  if (is_closed_) {
    response->on_end();
    co_return response->outcome;
  }
  receiver = response;
  stream().set_deadline(deadline);
  co_await stream().write(messages);
  while (!response->is_done) {
    co_await response->done.wait(Clock::now() + kClientCheckInterval);
    if (!response->is_done && has_client_left()) close();
  }
  stream().set_deadline(kNever);
  if (response->is_ready) co_return response->outcome;
  co_await cancel();
  if (Clock::now() >= deadline) co_return refuse(kQueryCanceled, "canceling statement due to the proxy's timeout");
  co_return has_client_left() ? client_has_left() : response->outcome;
}

Task<ClientResult<void>> ServerConnection::query(std::string_view sql, Clock::time_point deadline, Stream* client) {
  if (sql.empty()) co_return ClientResult<void>();
  std::string message;
  append_message(message, 'Q', {sql, kZeroByte});
  const OnMessage ignore_results;
  co_return co_await request(message, ignore_results, deadline, client);
}

Task<> ServerConnection::cancel() {
  state.is_reusable = false;
  Result<Fd> socket = send_cancel_request(worker_.shared.directory,
                                          {link()->dir(), link()->postgres().port, backend_.key, link()->relay_name()});
  if (!socket) co_return;
  Stream postgres(worker_.io, std::move(*socket));
  postgres.set_deadline(Clock::now() + worker_.shared.wait_timeout());
  co_await postgres.read_some();
}

}  // namespace helium::proxy
