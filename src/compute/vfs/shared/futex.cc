#include "compute/vfs/shared/futex.h"

#include <linux/futex.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

namespace helium::vfs {

void futex_wait(const std::atomic<uint32_t>& word, uint32_t expected, uint32_t micros) {
  const timespec timeout{micros / 1000000, static_cast<long>(micros % 1000000) * 1000};
  syscall(SYS_futex, reinterpret_cast<const uint32_t*>(&word), FUTEX_WAIT, expected, &timeout, nullptr, 0);
}

void futex_wake(const std::atomic<uint32_t>& word, int count) {
  syscall(SYS_futex, reinterpret_cast<const uint32_t*>(&word), FUTEX_WAKE, count, nullptr, nullptr, 0);
}

}  // namespace helium::vfs
