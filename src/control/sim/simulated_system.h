// While a SimulatedSystem exists, the whole process has simulated clocks and seeded random numbers. It replaces
// clock_gettime(), nanosleep() and getrandom() of the C library. Only one may exist at a time.
//
// Time passes only through sleeps, which return at once. The clocks are years ahead of the kernel's, so a wait for
// another thread never times out.

#pragma once

#include <cstdint>

namespace helium::control {

struct SimulatedSystem {
  explicit SimulatedSystem(uint32_t seed);
  SimulatedSystem(const SimulatedSystem&) = delete;
  ~SimulatedSystem();
};

}  // namespace helium::control
