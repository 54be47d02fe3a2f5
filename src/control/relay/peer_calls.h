// PeerCalls sends requests that have one response to the relays of other nodes. It reuses connections, because every
// login makes such a request. The class blocks and is thread safe.

#pragma once

#include <map>
#include <vector>

#include "common/auth/channel.h"
#include "common/base/threads/mutex.h"
#include "common/wire/relay/relay.h"
#include "control/state/nodes.h"

namespace helium::relay {

class PeerCalls {
 public:
  // The status is kUnavailable if no response arrives within `timeout`. The request may be sent twice.
  wire::RelayResponse call(const state::NodeConfig& node, const wire::RelayRequest& request, Timeout timeout);

 private:
  Result<wire::RelayResponse> call_on(auth::Channel channel, state::NodeId node, const wire::RelayRequest& request,
                                      Timeout timeout);

  Mutex mutex_;
  std::map<state::NodeId, std::vector<auth::Channel>> idle_ GUARDED_BY(mutex_);
};

}  // namespace helium::relay
