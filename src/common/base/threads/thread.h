// Starts threads without exceptions. When the system's thread limit is reached, only the operation that needed the
// thread fails, not the whole process.

#pragma once

#include <atomic>
#include <string>
#include <system_error>
#include <thread>
#include <utility>

#include "common/base/result.h"

namespace helium {

// Tests set this to make start_thread() fail as if the system had no threads left.
inline std::atomic<bool> simulate_thread_limit{false};

// Starts a thread that runs `work`. Returns kUnavailable if the system cannot create one. A retry may succeed.
template <typename Work>
Result<std::thread> start_thread(Work work) {
  if (simulate_thread_limit) return fail(ErrorCode::kUnavailable, "could not start a thread: disabled by a test");
  try {
    return std::thread(std::move(work));
  } catch (const std::system_error& error) {
    return fail(ErrorCode::kUnavailable, std::string("could not start a thread: ") + error.what());
  }
}

}  // namespace helium
