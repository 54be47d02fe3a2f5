// PgServer serves the safekeeper's PostgreSQL protocol port, with one thread per connection.
//
// A connection names its timeline in the startup packet's options (`-c tenant_id=… -c timeline_id=…`). Without them,
// every command that needs WAL fails with an error that explains this (rule 10). The password is a token
// (common/auth/identity.h).
// The commands are those of docs/protocols/wal_commit.md (push, feed, read) and of PostgreSQL's streaming replication
// protocol. Call start() and stop() from the same thread.

#pragma once

#include <map>
#include <memory>
#include <thread>

#include "common/base/result.h"
#include "common/base/threads/mutex.h"
#include "common/io/net.h"
#include "safekeeper/safekeeper.h"
#include "common/walclient/pg_socket.h"

namespace helium::safekeeper {

class PgServer {
 public:
  explicit PgServer(Safekeeper& safekeeper) : safekeeper_(safekeeper) {}
  ~PgServer();  // Calls stop().

  // Returns once the port accepts connections. Errors are those of tcp_listen().
  Status start(const HostPort& address);
  uint16_t port() const { return port_; }
  // Closes all connections and waits for their threads to finish.
  void stop();

 private:
  void accept_loop();
  void serve(uint64_t connection_id, std::shared_ptr<walclient::PgSocket> socket);

  Safekeeper& safekeeper_;
  Fd listener_, sandbox_listener_;
  uint16_t port_ = 0;
  std::thread accept_thread_;

  Mutex mutex_;
  CondVar connection_closed_;
  bool stopping_ GUARDED_BY(mutex_) = false;
  uint64_t next_connection_id_ GUARDED_BY(mutex_) = 1;
  std::map<uint64_t, std::shared_ptr<walclient::PgSocket>> connections_ GUARDED_BY(mutex_);
  std::map<uint64_t, pid_t> sandboxes_ GUARDED_BY(mutex_);  // The supervisor of each connection from a sandbox.
};

}  // namespace helium::safekeeper
