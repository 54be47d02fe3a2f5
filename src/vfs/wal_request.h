// A PostgreSQL process is about to read a segment of pg_wal, and waits until all of it is there that lies before the start.

#pragma once

#include <cstdint>
#include <functional>

namespace helium::vfs {

struct WalRequest {
  uint64_t segno = 0;
  bool to_archive = false;
  std::function<void(int error)> answer;  // 0 or an errno; once at most, from any thread, while the cache exists
};
using WalRequestHandler = std::function<void(WalRequest)>;  // must not wait

}  // namespace helium::vfs
