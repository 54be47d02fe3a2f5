// CancelKeys: clients get keys of ours, 63 random bits, since a cancel request names no endpoint. Threads: any.

#pragma once

#include <map>
#include <mutex>
#include <string>

#include "proxy/directory.h"

namespace helium::proxy {

inline constexpr size_t kCancelKeyBytes = 8;

class CancelKeys {
 public:
  struct Backend {
    std::string folder;
    uint16_t port = 0;
    std::string key;  // its own
  };

  std::string add(Backend backend);
  void remove(const std::string& key);
  // Sends the request; PostgreSQL closes the connection when it has acted. Errors: kNotFound: the key is not ours.
  Result<Fd> cancel(const Directory& directory, const std::string& key);

 private:
  std::mutex mutex_;
  std::map<std::string, Backend> backends_;
};

}  // namespace helium::proxy
