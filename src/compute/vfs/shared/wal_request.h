// A WalRequest is sent when a PostgreSQL process is about to read a segment of pg_wal. The process waits until the part
// of the segment from before the compute's start is available locally.

#pragma once

#include <cstdint>
#include <functional>

namespace helium::vfs {

struct WalRequest {
  uint64_t segno = 0;
  bool to_archive = false;
  // Completes the request with 0 for success or with an errno. Any thread may call it, at most once, and only while the
  // cache exists.
  std::function<void(int error)> respond;
};
using WalRequestHandler = std::function<void(WalRequest)>;  // A handler must not block.

}  // namespace helium::vfs
