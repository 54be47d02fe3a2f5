// Extends the check of blocking_check.h to std::this_thread::sleep_for(). In the programs that use this library, the
// linker redirects calls of nanosleep() to the function below. Source: ld(1), option --wrap.
#include <ctime>

#include "common/base/threads/blocking_check.h"

extern "C" int __real_nanosleep(const timespec* duration, timespec* remaining);

extern "C" int __wrap_nanosleep(const timespec* duration, timespec* remaining) {
  helium::check_may_block("slept");
  return __real_nanosleep(duration, remaining);
}
