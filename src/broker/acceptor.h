// Acceptor accepts the broker's connections, and passes each one on as a plain socket. gRPC does not listen itself,
// because it could not use TLS for other nodes and plain TCP for this machine on one port (common/auth/transport.h).

#pragma once

#include <functional>
#include <map>
#include <string>
#include <thread>

#include "common/auth/transport.h"
#include "common/base/threads/mutex.h"

namespace helium::broker {

class Acceptor {
 public:
  using Serve = std::function<void(Fd socket, const auth::Peer& peer)>;
  // Calls `serve` for each connection, from any thread.
  Acceptor(Fd listener, Serve serve);
  // Ends the handshakes in progress, and waits until no call of `serve` runs.
  ~Acceptor();

 private:
  void run();
  void start_tls(auth::Channel channel);

  const Fd listener_;
  const Serve serve_;
  Mutex mutex_;
  CondVar handshake_ended_;
  // The sockets whose TLS handshake is in progress, with the IP address of each peer.
  std::map<int, std::string> handshakes_ GUARDED_BY(mutex_);
  std::thread thread_;
};

}  // namespace helium::broker
