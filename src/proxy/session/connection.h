// Connection is a client's connection to the proxy, whichever protocol it speaks. It counts against the proxy's limits
// and metrics for as long as it exists. Use it only on its worker's thread.

#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>

#include "proxy/worker.h"

namespace helium::proxy {

struct Client;

class Connection {
 public:
  Connection(Worker& worker, Fd socket);
  ~Connection();

  // Between these two calls the connection counts as unauthenticated, so the proxy may close it to admit others.
  void begin_authentication();
  void end_authentication() { pending_auth_slot_.reset(); }
  bool is_evicted() const { return is_evicted_; }
  void restart_login_timeout();

  // Counts the connection as a session of the client's endpoint and project, until end_session() or the end of the
  // connection. Fails with kTooManyConnections.
  ClientResult<void> begin_session(const Client& client);
  void end_session();
  Usage& usage() { return *usage_; }  // valid during a session

  // Logs and counts a refusal. Does nothing for close_silently().
  void record_refusal(const std::string& endpoint, const Refusal& refusal);
  // Also sends the refusal, as a FATAL error of PostgreSQL's protocol.
  Task<> send_refusal(const std::string& endpoint, const Refusal& refusal);

  Stream stream;
  wire::IpAddress address{};  // the client's own address, even if it connects through a load balancer
  std::string server_name;    // the host name to which the client has connected, if it is known

 private:
  Shared& shared_;
  std::atomic<bool> is_evicted_ = false;
  std::optional<PendingAuthLimiter::Slot> pending_auth_slot_;
  std::optional<SharedLimit::Slot> endpoint_slot_, project_slot_;  // during a session
  std::shared_ptr<Usage> usage_;
};

// Formats an address. An IPv4 address is written without the prefix "::ffff:".
std::string format_address(const wire::IpAddress& address);

// Determines the protocol of a new connection and serves it on the worker's thread. Safe from any thread.
void start_connection(Worker& worker, Fd socket);

}  // namespace helium::proxy
