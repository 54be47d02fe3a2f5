// BrokerServer is the storage broker's gRPC service. Publisher streams write to a Hub, and subscriber streams read from
// it.
//
// All state is in memory. After a restart, publishers reconnect and resend their values. The work runs on gRPC's
// threads, and a subscriber does not occupy a thread. The class is thread safe. See docs/protocols/broker.md for the
// protocol.

#pragma once

#include <memory>

#include "common/base/result.h"
#include "broker/hub.h"
#include "common/io/net.h"

namespace helium::broker {

class BrokerServer {
 public:
  // Starts the server. Port 0 selects a free port. Returns kIo if it cannot listen on the address.
  static Result<std::unique_ptr<BrokerServer>> start(const HostPort& address, Hub::Limits limits = {});
  ~BrokerServer();  // Calls stop().

  uint16_t port() const;
  Hub::Counts counts() const;
  // Cancels all streams immediately and waits until all handlers have finished.
  void stop();

 private:
  struct Impl;
  explicit BrokerServer(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace helium::broker
