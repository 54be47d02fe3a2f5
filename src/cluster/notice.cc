#include "cluster/notice.h"

#include <chrono>

#include "cluster/output.h"

namespace helium::cluster {

Notice::Notice(std::string what)
    : thread_([this, what = std::move(what)] {
        std::unique_lock lock(mutex_);
        if (!changed_.wait_for(lock, std::chrono::seconds(1), [this] { return is_over_; })) tell("Waiting for {} ...", what);
      }) {}

Notice::~Notice() {
  {
    const std::lock_guard lock(mutex_);
    is_over_ = true;
  }
  changed_.notify_all();
  thread_.join();
}

}  // namespace helium::cluster
