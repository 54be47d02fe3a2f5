// LeaderEpochs lets a node refuse the orders of a former leader, once it has heard from a later one. Start numbers
// cannot do that for a stop, an update or a call, which use the number of the running compute or none.
//
// It is pure, and not thread safe.

#pragma once

#include <chrono>
#include <cstdint>

namespace helium::node {

class LeaderEpochs {
 public:
  using Time = std::chrono::steady_clock::time_point;
  // A leader sends an order twice a second. An epoch that has been silent for this long is forgotten, because the
  // epochs of a restored cluster begin again.
  static constexpr std::chrono::seconds kLifetime{10};

  // Returns false if an order with this epoch must be refused.
  bool admit(int64_t epoch, Time now) {
    if (epoch < latest_ && now - received_at_ < kLifetime) return false;
    latest_ = epoch;
    received_at_ = now;
    return true;
  }

 private:
  int64_t latest_ = 0;
  Time received_at_{};
};

}  // namespace helium::node
