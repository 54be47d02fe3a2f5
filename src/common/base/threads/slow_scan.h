// SlowScan schedules an occasional scan of all items, which finds the changes that a task has missed. The interval
// grows with the number of items, so the cost per second does not. Not thread safe.

#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>

namespace helium {

class SlowScan {
 public:
  explicit SlowScan(std::chrono::milliseconds interval_min) : interval_min_(interval_min) {}

  // The first scan is due at once.
  bool is_due() const { return std::chrono::steady_clock::now() >= due_at_; }
  void on_scanned(size_t items) {
    due_at_ = std::chrono::steady_clock::now() + std::max(interval_min_, kIntervalPerItem * static_cast<long>(items));
  }
  void make_due() { due_at_ = {}; }

 private:
  static constexpr std::chrono::milliseconds kIntervalPerItem{100};

  std::chrono::milliseconds interval_min_;
  std::chrono::steady_clock::time_point due_at_{};
};

}  // namespace helium
