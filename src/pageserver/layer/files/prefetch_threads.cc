#include "pageserver/layer/files/prefetch_threads.h"

#include <algorithm>
#include "common/base/threads/thread.h"

namespace helium::layer {

PrefetchThreads::~PrefetchThreads() {
  for (Download& each : downloads_) each.thread.join();
}

bool PrefetchThreads::try_start(const std::string& tenant, Limits limits, std::function<void()> download) {
  const MutexLock lock(mutex_);
  downloads_.remove_if([](Download& each) {
    if (each.has_ended) each.thread.join();
    return !each.thread.joinable();
  });
  if (downloads_.size() >= limits.of_process ||
      static_cast<size_t>(std::ranges::count(downloads_, tenant, &Download::tenant)) >= limits.of_tenant)
    return false;
  Download& added = downloads_.emplace_back();
  added.tenant = tenant;
  Result<std::thread> thread = start_thread([&added, download = std::move(download)] {
    download();
    added.has_ended = true;
  });
  if (thread)
    added.thread = std::move(*thread);
  else
    downloads_.pop_back();
  return thread.has_value();
}

}  // namespace helium::layer
