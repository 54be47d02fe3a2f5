// IdleChannels holds open connections between two requests, by the server's address. It is thread safe.

#pragma once

#include <chrono>
#include <list>
#include <optional>

#include "common/auth/channel.h"
#include "common/base/threads/mutex.h"

namespace helium::auth {

class IdleChannels {
 public:
  // `lifetime` must be shorter than the time after which the servers close an idle connection.
  explicit IdleChannels(Timeout lifetime) : lifetime_(lifetime) {}

  // Returns the newest connection that the server has not visibly closed, and closes the expired ones of all servers.
  std::optional<Channel> take(const HostPort& server);
  // Closes the connection instead if there are 16 for this server. No response may be outstanding on it.
  void put(const HostPort& server, Channel channel);
  size_t count(const HostPort& server) const;
  void close(const HostPort& server);

 private:
  struct Idle {
    HostPort server;
    Channel channel;
    std::chrono::steady_clock::time_point expires_at;
  };

  const Timeout lifetime_;
  mutable Mutex mutex_;
  std::list<Idle> idle_ GUARDED_BY(mutex_);  // The newest is first.
};

}  // namespace helium::auth
