#include "common/state/notice.h"

#include <chrono>

#include "common/base/output.h"
#include "common/base/threads/blocking_check.h"
#include "common/base/threads/thread.h"

namespace helium::state {
namespace {

thread_local bool has_notice = false;

}  // namespace

WaitNotice::WaitNotice(std::string what) {
  check_may_block("began slow work");
  if (prints_to_log() || has_notice) return;
  Result<std::thread> started = start_thread([this, what = std::move(what), receiver = output_receiver] {
    output_receiver = receiver;
    MutexLock lock(mutex_);
    if (!changed_.wait_for(lock, std::chrono::seconds(1), [this]() REQUIRES(mutex_) { return is_done_; }))
      print_progress("Waiting for {} ...", what);
  });
  if (started) thread_ = std::move(*started);
  has_notice = started.has_value();
}

WaitNotice::~WaitNotice() {
  if (!thread_.joinable()) return;
  has_notice = false;
  {
    const MutexLock lock(mutex_);
    is_done_ = true;
  }
  changed_.notify_all();
  thread_.join();
}

}  // namespace helium::state
