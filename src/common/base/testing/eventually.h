// Lets a test wait for the work of another thread or process.

#pragma once

#include <chrono>
#include <thread>

namespace helium {

// Polls `condition`, and returns whether it was true once within `timeout`. It is not called again after that, because
// further background work may make it false again. Thread safe if `condition` is.
template <typename Condition>
bool eventually(Condition condition, std::chrono::milliseconds timeout = std::chrono::minutes(2)) {
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  while (!condition()) {
    if (std::chrono::steady_clock::now() > deadline) return false;
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
  }
  return true;
}

}  // namespace helium
