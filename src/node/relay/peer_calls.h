// PeerCalls sends requests that have one response to the relays of other nodes. It reuses connections, because every
// login makes such a request. The class blocks and is thread safe.

#pragma once

#include <atomic>

#include "common/auth/channel.h"
#include "common/auth/idle_channels.h"
#include "common/state/nodes.h"
#include "common/wire/relay/relay.h"

namespace helium::relay {

class PeerCalls {
 public:
  // The status is kUnavailable if no response arrives within `timeout`. The request may be sent twice.
  wire::RelayResponse call(const state::NodeConfig& node, const wire::RelayRequest& request, Timeout timeout);
  // Returns a connection on which the relay has accepted a request for a stream, or kUnavailable. A thread then opens a
  // spare one for the next stream, so this object must exist until the process ends.
  Result<auth::Channel> open_stream(const state::NodeConfig& node, const wire::RelayRequest& request, Timeout timeout);

 private:
  struct Exchange {
    auth::Channel channel;
    wire::RelayResponse response;
  };
  static Result<Exchange> exchange_on_new(const HostPort& relay, const wire::RelayRequest& request, Timeout timeout);
  Result<Exchange> exchange(const HostPort& relay, const wire::RelayRequest& request, Timeout timeout);
  void add_spares(const HostPort& relay);

  auth::IdleChannels idle_{std::chrono::seconds(55)};
  std::atomic<int> opening_spares_ = 0;
};

}  // namespace helium::relay
