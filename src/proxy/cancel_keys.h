// CancelKeys: finds the backend for a cancel request, which names no endpoint.
//
// A client's key is the backend's process id, which clients compare with pg_backend_pid() and with the sender of a
// notification, followed by a random secret of ours as long as PostgreSQL's own. Threads: any.

#pragma once

#include <map>
#include <mutex>
#include <string>

#include "proxy/directory.h"

namespace helium::proxy {

inline constexpr size_t kCancelKeyBytes = 8;             // protocol 3.0: the process id and four bytes
inline constexpr size_t kLongCancelKeyBytes = 4 + 256;  // the most that protocol 3.2 allows

// The form in which a key is looked up, and passed to the previous proxy: a key longer than kCancelKeyBytes is hashed.
std::string short_cancel_key(const std::string& key);

class CancelKeys {
 public:
  struct Backend {
    std::string folder;
    uint16_t port = 0;
    std::string key;  // its own
  };

  // add() returns the client's key, and remove() takes it. cancel() takes its short form.
  std::string add(Backend backend);
  void remove(const std::string& key);
  // Sends the request; PostgreSQL closes the connection when it has acted. Errors: kNotFound: the key is not ours.
  Result<Fd> cancel(const Directory& directory, const std::string& key);

 private:
  std::mutex mutex_;
  std::map<std::string, Backend> backends_;
};

}  // namespace helium::proxy
