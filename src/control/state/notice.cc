#include "control/state/notice.h"

#include <chrono>

#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "common/base/output.h"

namespace helium::cluster {
namespace {

thread_local bool has_notice = false;

}  // namespace

Notice::Notice(std::string what) {
  if (speaks_to_log || has_notice) return;
  Result<std::thread> started = start_thread([this, what = std::move(what)] {
    MutexLock lock(mutex_);
    if (!changed_.wait_for(lock, std::chrono::seconds(1), [this]() REQUIRES(mutex_) { return is_over_; })) tell("Waiting for {} ...", what);
  });
  if (started) thread_ = std::move(*started);
  has_notice = started.has_value();
}

Notice::~Notice() {
  if (!thread_.joinable()) return;
  has_notice = false;
  {
    const MutexLock lock(mutex_);
    is_over_ = true;
  }
  changed_.notify_all();
  thread_.join();
}

}  // namespace helium::cluster
