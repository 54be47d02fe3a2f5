// Runs the work for many tenants on a few threads, because most of it waits for the object store.
#pragma once

#include <algorithm>
#include <atomic>
#include <chrono>
#include <functional>
#include <future>
#include <string_view>
#include <vector>

#include "common/base/output.h"
#include "common/base/result.h"

namespace helium::restore {

inline constexpr size_t kProjectThreads = 16;

// Calls work(0) to work(count - 1), and returns an error if one of them does. No further call starts after an error.
// Prints "WHAT: N of COUNT projects ..." every two seconds.
inline Status for_each_project(std::string_view what, size_t count, const std::function<Status(size_t)>& work,
                               size_t threads_max = kProjectThreads) {
  std::atomic<size_t> next = 0, done = 0;
  const auto run = [&]() -> Status {
    for (size_t index = next++; index < count; index = next++, ++done) {
      if (Status status = work(index); !status) {
        next = count;
        return status;
      }
    }
    return {};
  };
  std::vector<std::future<Status>> threads;
  while (threads.size() < std::min(count, threads_max)) threads.push_back(std::async(std::launch::async, run));
  Status first_error;
  for (std::future<Status>& thread : threads) {
    while (thread.wait_for(std::chrono::seconds(2)) == std::future_status::timeout)
      print_progress("{}: {} of {} projects ...", what, done.load(), count);
    if (Status status = thread.get(); first_error) first_error = std::move(status);
  }
  return first_error;
}

}  // namespace helium::restore
