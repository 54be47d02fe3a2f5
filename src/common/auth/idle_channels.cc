#include "common/auth/idle_channels.h"

#include <poll.h>

#include <algorithm>

namespace helium::auth {

std::optional<Channel> IdleChannels::take(const HostPort& server) {
  const MutexLock lock(mutex_);
  while (!idle_.empty() && idle_.back().expires_at <= std::chrono::steady_clock::now()) idle_.pop_back();
  while (true) {
    const auto found = std::ranges::find(idle_, server, &Idle::server);
    if (found == idle_.end()) return std::nullopt;
    Channel channel = std::move(found->channel);
    idle_.erase(found);
    if (pollfd closed{channel.fd().get(), POLLIN, 0}; ::poll(&closed, 1, 0) == 0) return channel;
  }
}

void IdleChannels::put(const HostPort& server, Channel channel) {
  const MutexLock lock(mutex_);
  if (std::ranges::count(idle_, server, &Idle::server) < 16)
    idle_.push_front({server, std::move(channel), std::chrono::steady_clock::now() + lifetime_});
}

size_t IdleChannels::count(const HostPort& server) const {
  const MutexLock lock(mutex_);
  return static_cast<size_t>(std::ranges::count(idle_, server, &Idle::server));
}

void IdleChannels::close(const HostPort& server) {
  const MutexLock lock(mutex_);
  idle_.remove_if([&](const Idle& each) { return each.server == server; });
}

}  // namespace helium::auth
