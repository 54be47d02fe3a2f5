// A WalRequest is sent when a PostgreSQL process is about to read a segment of pg_wal. The process waits until the part
// of the segment from before the compute's start is available locally.

#pragma once

#include <cstdint>
#include <functional>

namespace helium::vfs {

struct WalRequest {
  uint64_t segno = 0;
  bool to_archive = false;
  // Call it with 0 or an errno, at most once, from any thread, while the cache exists.
  std::function<void(int error)> respond;
};
using WalRequestHandler = std::function<void(WalRequest)>;  // It must not block.

}  // namespace helium::vfs
