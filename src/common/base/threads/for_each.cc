#include "common/base/threads/for_each.h"

#include <algorithm>
#include <atomic>
#include <vector>

#include "common/base/threads/thread.h"

namespace helium {

Status for_each_concurrently(size_t count, size_t threads, const std::function<Status(size_t)>& work) {
  std::atomic<size_t> next{0};
  std::atomic<bool> has_failed{false};
  Status first_error;
  const auto run = [&] {
    for (size_t i; !has_failed && (i = next++) < count;)
      if (Status done = work(i); !done && !has_failed.exchange(true)) first_error = std::move(done);
  };
  std::vector<std::thread> others;
  for (size_t i = 1; i < std::min(count, threads); ++i)
    if (Result<std::thread> started = start_thread(run)) others.push_back(std::move(*started));
  run();
  for (std::thread& each : others) each.join();
  return first_error;
}

}  // namespace helium
