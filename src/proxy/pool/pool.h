// The connection pool of an endpoint. It carries out the decisions of Lending (lending.h).
//
// All pooled clients of an endpoint are served by one worker, its home, so there is one queue and one limit per
// endpoint and no lock. Clients share connections if they have the same role, password, database and startup
// parameters. Idle connections do not keep the endpoint awake, and they end when it suspends.
// Except for home_of() and close_idle_connections(), use everything here only on the home's thread.

#pragma once

#include <memory>
#include <optional>
#include <string>

#include "proxy/pool/server_connection.h"

namespace helium::proxy {

Worker& home_of(Worker& worker, const std::string& endpoint);
// Makes the endpoint's pool give up its unused connections, because PostgreSQL has none left for other clients.
void close_idle_connections(Worker& worker, const std::string& endpoint);

struct PoolGroup;

// An authenticated client's membership in the pool of its endpoint. When it ends, the client's session state is removed
// from the connection that it used last, so its advisory locks are released.
class PoolMember {
 public:
  // `stream` is the client's connection. It must outlive the member, and may belong to another worker.
  PoolMember(Worker& home, const Client& client, Stream& stream);
  ~PoolMember();
  PoolMember(const PoolMember&) = delete;

  // Waits for a connection, waking the endpoint if necessary. The connection has the session state of this client or
  // of none, and the settings `overrides`. The endpoint does not suspend until give_back().
  // Errors: kTooManyConnections at the deadline, the argument of interrupt(), and those of log_in().
  // A client that closes its connection leaves the queue with client_has_left().
  Task<ClientResult<void>> borrow(const Settings& overrides, Clock::time_point deadline);
  void interrupt(Refusal reason);  // makes a borrow() that is in progress fail
  const std::shared_ptr<ServerConnection>& server() const { return server_; }  // null unless a connection is lent
  bool is_same_session() const { return is_same_session_; }  // whether the connection was left as this client had it
  void give_back();                                          // closes the connection unless its state is reusable
  // Keeps the connection but lets the endpoint suspend, which ends it. Nothing may be sent on it until resume().
  void pause() { busy_.reset(); }
  bool is_paused() const { return server_ && !busy_; }
  Task<bool> resume(Clock::time_point deadline);  // returns false if the endpoint has stopped

  // Returns the connection that was opened last for clients like this one, if it is still usable. Otherwise null.
  std::shared_ptr<const ServerConnection> sample_connection() const;
  StatementStore& statements();
  MemoryBudget& message_memory();  // for the incomplete messages of this endpoint's clients

 private:
  friend class Pool;
  Task<ClientResult<void>> wait_for_connection(Clock::time_point deadline);

  const std::shared_ptr<Pool> pool_;
  const std::shared_ptr<PoolGroup> group_;
  const uint64_t id_;
  Stream& stream_;
  uint64_t connection_id_ = 0;
  std::shared_ptr<ServerConnection> server_;
  std::optional<AgentLink::BusyGuard> busy_;
  bool is_same_session_ = false;
  std::optional<Refusal> refusal_;  // ends the current borrow()
  Signal served_;
};

}  // namespace helium::proxy
