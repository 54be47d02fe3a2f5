#include "control/sim/simulated_system.h"

#include <sys/random.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <atomic>
#include <ctime>
#include <random>
#include "common/base/threads/mutex.h"

namespace helium::control {
namespace {

constexpr int64_t kNanosPerSecond = 1'000'000'000;
std::atomic<bool> is_simulating = false;
std::atomic<int64_t> simulated_nanos = 4'000'000'000 * kNanosPerSecond;
Mutex random_mutex;
std::mt19937 random_numbers GUARDED_BY(random_mutex);

}  // namespace

SimulatedSystem::SimulatedSystem(uint32_t seed) {
  // Static variables remember times, so the clock never goes back. Each run starts at a full hour.
  constexpr int64_t kHour = 3600 * kNanosPerSecond;
  simulated_nanos = (simulated_nanos / kHour + 2) * kHour;
  const MutexLock lock(random_mutex);
  random_numbers.seed(seed);
  is_simulating = true;
}

SimulatedSystem::~SimulatedSystem() { is_simulating = false; }

extern "C" int clock_gettime(clockid_t clock, timespec* time) noexcept {
  if (!is_simulating || (clock != CLOCK_MONOTONIC && clock != CLOCK_REALTIME))
    return static_cast<int>(::syscall(SYS_clock_gettime, clock, time));
  const int64_t nanos = simulated_nanos;
  *time = {nanos / kNanosPerSecond, nanos % kNanosPerSecond};
  return 0;
}

extern "C" int nanosleep(const timespec* duration, timespec* remaining) {
  if (!is_simulating) return static_cast<int>(::syscall(SYS_nanosleep, duration, remaining));
  simulated_nanos += duration->tv_sec * kNanosPerSecond + duration->tv_nsec;
  return 0;
}

extern "C" ssize_t getrandom(void* bytes, size_t size, unsigned flags) {
  if (!is_simulating || size > 16) return ::syscall(SYS_getrandom, bytes, size, flags);  // Only ids must repeat.
  const MutexLock lock(random_mutex);
  for (size_t i = 0; i < size; ++i) static_cast<uint8_t*>(bytes)[i] = static_cast<uint8_t>(random_numbers());
  return static_cast<ssize_t>(size);
}

}  // namespace helium::control
