// OpenStreams lists the links and sessions that the relay forwards for proxies, so that it can close them when their
// link ends, their endpoint moves or the node loses its lease. The class is thread safe.

#pragma once

#include <atomic>
#include <list>
#include <map>
#include <memory>
#include <string>

#include "common/base/threads/mutex.h"
#include "common/io/fd.h"
#include "common/state/nodes.h"

namespace helium::relay {

class OpenStreams {
 public:
  // Where a link and its sessions lead.
  struct Target {
    std::string id, dir;
    state::NodeId node = 0;
  };

  // A link or a session. It stays listed until it is destroyed.
  class Stream {
   public:
    ~Stream();
    Stream(const Stream&) = delete;

    const Target& target() const { return target_; }
    // Makes the socket one of those that are shut down when the stream is closed. The socket must outlive the stream.
    void add_socket(const Fd& socket);
    bool is_closed() const { return is_closed_; }

   private:
    friend class OpenStreams;
    Stream(OpenStreams& streams, std::string link, Target target)
        : streams_(streams), link_(std::move(link)), target_(std::move(target)) {}
    void close();

    OpenStreams& streams_;
    const std::string link_;
    const Target target_;
    std::list<const Fd*> sockets_;  // OpenStreams::mutex_ guards it.
    std::atomic<bool> is_closed_ = false;
  };

  // Returns null if a link with this name is open.
  std::unique_ptr<Stream> add_link(const std::string& link, Target target);
  // Returns null unless the link is open.
  std::unique_ptr<Stream> add_session(const std::string& link);
  // Lists a request that waits for `target.node` and belongs to no link. `target.id` is kControlPlane for a stream to
  // the leader.
  std::unique_ptr<Stream> add_request(Target target);
  static constexpr const char* kControlPlane = ".control";  // No route has this id.

  // Closes all sessions of the link, and accepts no more. Afterwards none of them can send anything to PostgreSQL. The
  // link's own sockets are shut down last.
  void close_link(const Stream& link);
  // Accepts no more sessions for the link, but lets the open ones deliver PostgreSQL's last messages. They no longer
  // have a link that would detect a vanished peer, so they get TCP keepalives of their own.
  void release_sessions(const Stream& link);
  // Closes the streams of a route that lead to another node than `node`.
  void close_moved(const std::string& id, state::NodeId node);
  // Closes the streams that lead to the endpoints of `node`.
  void close_at(state::NodeId node);

 private:
  template <typename Predicate>
  void close_if(Predicate matches) REQUIRES(mutex_);

  Mutex mutex_;
  std::map<std::string, Stream*> links_ GUARDED_BY(mutex_);
  std::multimap<std::string, Stream*> sessions_ GUARDED_BY(mutex_);  // The key is the name of the link.
};

}  // namespace helium::relay
