// CancelKeys finds the backend for a cancel request, which does not name an endpoint.
//
// The key that a client gets starts with the backend's process id, because clients compare that with pg_backend_pid()
// and with the sender of a notification. The rest is a random secret of the proxy, of the same length as PostgreSQL's
// own. Safe from any thread.

#pragma once

#include <functional>
#include <map>
#include <string>

#include "common/base/threads/mutex.h"
#include "proxy/routing/directory.h"

namespace helium::proxy {

inline constexpr size_t kCancelKeyBytes = 8;            // protocol 3.0: the process id and four bytes
inline constexpr size_t kLongCancelKeyBytes = 4 + 256;  // the maximum in protocol 3.2

// Returns a cancel key in a form of at most kCancelKeyBytes, by hashing it if it is longer. This form is used for
// lookups, and to forward a cancel request to the previous proxy process, which may still serve the session (see
// handover.h).
std::string short_cancel_key(const std::string& key);

class CancelKeys {
 public:
  struct Backend {
    std::string dir;
    uint16_t port = 0;
    std::string key;     // the backend's own cancel key
    std::string link{};  // AgentLink::relay_name()
    // For a pooled client, this function replaces `dir` and `port`. It starts the cancellation without blocking, and
    // closes its argument when that is complete.
    std::function<void(Fd)> cancel_pooled{};
  };

  // Registers a backend and returns the key for the client. remove() takes that key, and cancel() takes its short form.
  std::string add(Backend backend);
  void remove(const std::string& key);
  // Sends the cancel request and returns the connection, which PostgreSQL closes when it has handled the request. Fails
  // with kNotFound if this proxy did not issue the key.
  Result<Fd> cancel(const Directory& directory, const std::string& key);

 private:
  Mutex mutex_;
  std::map<std::string, Backend> backends_ GUARDED_BY(mutex_);
};

// Sends a cancel request to PostgreSQL, and returns the connection as CancelKeys::cancel() does.
Result<Fd> send_cancel_request(const Directory& directory, const CancelKeys::Backend& backend);

}  // namespace helium::proxy
