// Futex operations on words in shared memory. Any thread of any process may call them.

#pragma once

#include <atomic>
#include <cstdint>

namespace helium::vfs {

// Sleeps while the word holds `expected`, for at most `micros` microseconds. It may return spuriously.
void futex_wait(const std::atomic<uint32_t>& word, uint32_t expected, uint32_t micros);
void futex_wake(const std::atomic<uint32_t>& word, int count);
// Returns the low half of a 64-bit counter, for use as a futex.
inline const std::atomic<uint32_t>& low_half(const std::atomic<uint64_t>& counter) {
  return *reinterpret_cast<const std::atomic<uint32_t>*>(&counter);
}

}  // namespace helium::vfs
