// StateSearch enumerates every reachable state of a model exactly once, in no particular order.
//
// `State` must be plain data without padding, because states are compared as bytes. The class is not thread-safe.

#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <unordered_set>
#include <utility>
#include <vector>

namespace helium::vfs::testing {

template <typename State>
class StateSearch {
 public:
  void visit(const State& state) {
    // A 128-bit hash stands in for the state. Among a few million states, the odds of a collision are 1e-24.
    const uint64_t low = std::_Hash_bytes(&state, sizeof state, 1);
    const uint64_t high = std::_Hash_bytes(&state, sizeof state, 2);
    if (seen_.insert({low, high}).second) queue_.push_back(state);
  }
  bool is_done() const { return queue_.empty(); }
  State next() {
    const State state = queue_.back();
    queue_.pop_back();
    return state;
  }
  size_t states() const { return seen_.size(); }

 private:
  struct HashOf {
    size_t operator()(const std::pair<uint64_t, uint64_t>& key) const { return key.first; }
  };
  std::unordered_set<std::pair<uint64_t, uint64_t>, HashOf> seen_;
  std::vector<State> queue_;
};

}  // namespace helium::vfs::testing
