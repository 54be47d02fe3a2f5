// Helpers for a task that runs periodically on its own thread until a stop is requested.

#pragma once

#include <chrono>
#include <condition_variable>
#include <stop_token>
#include <thread>

#include "common/base/threads/mutex.h"

namespace helium::compute {

// Sleeps for `time`. Returns false, and wakes early, if a stop is requested.
inline bool rest_unless_stopped(const std::stop_token& stop, std::chrono::milliseconds time) {
  Mutex mutex;
  MutexLock lock(mutex);
  std::condition_variable_any().wait_for(lock, stop, time, [] { return false; });
  return !stop.stop_requested();
}

// Starts a thread that sleeps for `pause` before each call of `work`, including the first. The caller must request the
// stop before it destroys the thread.
template <typename Work>
std::jthread start_chore(std::stop_token stop, std::chrono::milliseconds pause, Work work) {
  return std::jthread([stop = std::move(stop), pause, work = std::move(work)] {
    while (rest_unless_stopped(stop, pause)) work();
  });
}

}  // namespace helium::compute
