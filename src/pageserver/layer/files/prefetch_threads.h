// PrefetchThreads runs downloads for which no reader waits yet, each on a thread of its own.
//
// There is no queue, so a reader that comes to need such a download waits for one request only. Downloads beyond the
// limits are refused. The limits bound memory, and leave connections for other reads and other tenants. Safe from any
// thread.

#pragma once

#include <atomic>
#include <functional>
#include <list>
#include <string>
#include <thread>
#include "common/base/threads/mutex.h"

namespace helium::layer {

class PrefetchThreads {
 public:
  // A download starts only while fewer than this many are running. Lookups have higher limits, so scans cannot block
  // them.
  struct Limits {
    size_t of_tenant, of_process;
  };
  static constexpr Limits kScan{16, 32}, kLookup{40, 48};

  ~PrefetchThreads();  // Waits for the running downloads.

  // Returns false if the download was refused.
  bool try_start(const std::string& tenant, Limits limits, std::function<void()> download);

 private:
  struct Download {
    std::string tenant;
    std::thread thread;
    std::atomic<bool> has_ended{false};
  };

  Mutex mutex_;
  std::list<Download> downloads_ GUARDED_BY(mutex_);
};

}  // namespace helium::layer
