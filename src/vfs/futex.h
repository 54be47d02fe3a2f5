// Waiting for a word of shared memory. Threads: any, of any process.

#pragma once

#include <atomic>
#include <cstdint>

namespace helium::vfs {

// Sleeps while the word holds `expected`, at most `micros`. Spurious returns are normal.
void futex_wait(const std::atomic<uint32_t>& word, uint32_t expected, uint32_t micros);
void futex_wake(const std::atomic<uint32_t>& word, int count);
// The low half of a 64-bit counter.
inline const std::atomic<uint32_t>& low_half(const std::atomic<uint64_t>& counter) {
  return *reinterpret_cast<const std::atomic<uint32_t>*>(&counter);
}

}  // namespace helium::vfs
