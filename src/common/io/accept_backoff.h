// AcceptBackoff handles failures in an accept loop, for example at the file descriptor limit. It sleeps after each
// failure so that the loop does not spin, and logs one warning per series of failures. Not thread safe.

#pragma once

#include <chrono>
#include <string_view>
#include <thread>

#include "common/base/log.h"
#include "common/base/result.h"

namespace helium {

class AcceptBackoff {
 public:
  static constexpr std::chrono::milliseconds kRetryDelay{100};

  void failed(std::string_view port, const Error& error) {
    if (!failing_) log::warn("could not accept connections, retrying", {{"port", port}, {"error", error}});
    failing_ = true;
    std::this_thread::sleep_for(kRetryDelay);
  }
  void succeeded(std::string_view port) {
    if (failing_) log::info("accepting connections again", {{"port", port}});
    failing_ = false;
  }

 private:
  bool failing_ = false;
};

}  // namespace helium
