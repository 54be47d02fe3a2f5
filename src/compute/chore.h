// Work that a thread of its own does again and again, until a stop is requested; and the pause between two turns.

#pragma once

#include <chrono>
#include <condition_variable>
#include <mutex>
#include <stop_token>
#include <thread>

namespace helium::compute {

// False: it was cut short.
inline bool rest_unless_stopped(const std::stop_token& stop, std::chrono::milliseconds time) {
  std::mutex mutex;
  std::unique_lock lock(mutex);
  std::condition_variable_any().wait_for(lock, stop, time, [] { return false; });
  return !stop.stop_requested();
}

// The first turn comes after a pause, too. Request the stop before the thread is destroyed.
template <typename Work>
std::jthread start_chore(std::stop_token stop, std::chrono::milliseconds pause, Work work) {
  return std::jthread([stop = std::move(stop), pause, work = std::move(work)] {
    while (rest_unless_stopped(stop, pause)) work();
  });
}

}  // namespace helium::compute
