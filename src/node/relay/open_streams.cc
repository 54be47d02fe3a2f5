#include "node/relay/open_streams.h"

#include "common/io/net.h"

namespace helium::relay {

OpenStreams::Stream::~Stream() {
  const MutexLock lock(streams_.mutex_);
  if (const auto link = streams_.links_.find(link_); link != streams_.links_.end() && link->second == this)
    streams_.links_.erase(link);
  for (auto [each, end] = streams_.sessions_.equal_range(link_); each != end; ++each) {
    if (each->second != this) continue;
    streams_.sessions_.erase(each);
    break;
  }
}

void OpenStreams::Stream::add_socket(const Fd& socket) {
  const MutexLock lock(streams_.mutex_);
  sockets_.push_back(&socket);
  if (is_closed_) shutdown_socket(socket);
}

void OpenStreams::Stream::close() {
  is_closed_ = true;
  for (const Fd* socket : sockets_) shutdown_socket(*socket);
}

std::unique_ptr<OpenStreams::Stream> OpenStreams::add_link(const std::string& link, Target target) {
  const MutexLock lock(mutex_);
  if (link.empty() || links_.contains(link)) return nullptr;
  return std::unique_ptr<Stream>(links_[link] = new Stream(*this, link, std::move(target)));
}

std::unique_ptr<OpenStreams::Stream> OpenStreams::add_session(const std::string& link) {
  const MutexLock lock(mutex_);
  const auto found = links_.find(link);
  if (found == links_.end() || found->second->is_closed()) return nullptr;
  return std::unique_ptr<Stream>(sessions_.emplace(link, new Stream(*this, link, found->second->target_))->second);
}

std::unique_ptr<OpenStreams::Stream> OpenStreams::add_request(Target target) {
  const MutexLock lock(mutex_);
  return std::unique_ptr<Stream>(sessions_.emplace("", new Stream(*this, "", std::move(target)))->second);
}

// Sessions come first, because the agent takes the end of a link to mean that its sessions have ended.
template <typename Predicate>
void OpenStreams::close_if(Predicate matches) {
  for (const auto& [name, session] : sessions_) {
    if (matches(*session)) session->close();
  }
  for (const auto& [name, link] : links_) {
    if (matches(*link)) link->close();
  }
}

void OpenStreams::close_link(const Stream& link) {
  const MutexLock lock(mutex_);
  for (auto [each, end] = sessions_.equal_range(link.link_); each != end; ++each) each->second->close();
  if (const auto found = links_.find(link.link_); found != links_.end()) found->second->close();
}

void OpenStreams::release_sessions(const Stream& link) {
  const MutexLock lock(mutex_);
  links_.erase(link.link_);
  for (auto [each, end] = sessions_.equal_range(link.link_); each != end; ++each) {
    for (const Fd* socket : each->second->sockets_) enable_keepalive(*socket);
  }
}

void OpenStreams::close_moved(const std::string& id, state::NodeId node) {
  const MutexLock lock(mutex_);
  close_if([&](const Stream& each) { return each.target_.id == id && each.target_.node != node; });
}

void OpenStreams::close_at(state::NodeId node) {
  const MutexLock lock(mutex_);
  close_if([node](const Stream& each) { return !each.link_.empty() && each.target_.node == node; });
}

}  // namespace helium::relay
