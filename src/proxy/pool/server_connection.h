// ServerConnection is one of a pool's connections to PostgreSQL. A task reads it for as long as it is open, so the pool
// notices at once when an idle connection ends. Use it only on its worker's thread.

#pragma once

#include <functional>
#include <memory>
#include <string_view>

#include "proxy/pool/server_state.h"
#include "proxy/session/backend.h"

namespace helium::proxy {

// How often the pool checks that a client is still connected while it waits for a connection or for a response.
inline constexpr std::chrono::milliseconds kClientCheckInterval{500};
// The error of a request that the pool has canceled because its client closed the connection. Unlike a cancel
// request, it ends a pooled session, so that the rest of a pipelined transaction does not run without its beginning.
std::unexpected<Refusal> client_has_left();

// Gets what the server sends while a client has the connection.
class ServerReceiver {
 public:
  virtual ~ServerReceiver() = default;
  virtual Task<> on_data(std::string_view bytes) = 0;  // nothing more is read until this returns
  virtual void on_end() = 0;
  virtual void on_disconnect() {}  // the server has closed the connection, but there may be unread data
};

class ServerConnection {
 public:
  ServerConnection(Worker& worker, Backend backend);

  // Passes the server's data to `receiver` until the connection ends. Data that has no receiver ends the connection.
  // Returns after the receiver has been notified.
  Task<> read(std::shared_ptr<ServerConnection> self);
  void close();
  bool is_closed() const { return is_closed_; }
  Stream& stream() { return *backend_.stream; }
  const Endpoints::Link& link() const { return backend_.link; }

  // Gets a message's type and payload. An error ends the request, and closes the connection.
  using OnMessage = std::function<ClientResult<void>(char, std::string_view)>;
  static constexpr size_t kMessageBytesMax = 10 << 20;
  // Sends messages of which the last causes a ReadyForQuery, and passes the responses to `on_message`, if that is set.
  // Errors: PostgreSQL's error, whose `response` is the ErrorResponse. After any other error the connection is closed:
  // kQueryCanceled at the deadline, kProgramLimitExceeded for a larger message, and kConnectionFailure.
  // If `client` is set and its peer closes it, the request is canceled or not sent, and fails with client_has_left().
  Task<ClientResult<void>> request(std::string_view messages, const OnMessage& on_message, Clock::time_point deadline,
                                   Stream* client = nullptr);
  // Like request(). It does nothing if `sql` is empty.
  Task<ClientResult<void>> query(std::string_view sql, Clock::time_point deadline, Stream* client = nullptr);
  bool is_in_transaction() const { return is_in_transaction_; }  // after request() or query()

  // Cancels the running statement, and returns when PostgreSQL has handled that. The signal may reach the backend
  // later, so the connection is not reused.
  Task<> cancel();

  ServerState state;
  std::shared_ptr<ServerReceiver> receiver;

 private:
  class Response;

  Worker& worker_;
  Backend backend_;
  bool is_closed_ = false;
  bool is_in_transaction_ = false;
};

}  // namespace helium::proxy
