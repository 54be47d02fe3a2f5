// LocalWal reads the WAL that PostgreSQL writes to its pg_wal directory.
//
// It returns bytes as they are in the segment files, including page headers, and keeps one segment open at a time.
// Errors: kNotFound if the segment file is missing, kTruncated if it is too short, kIo.
// Threads: not thread-safe. PostgreSQL writes to the same files concurrently, and bytes after its last write are
// meaningless.

#pragma once

#include <cstdint>
#include <filesystem>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/io/fd.h"

namespace helium::agent {

class LocalWal {
 public:
  explicit LocalWal(std::filesystem::path dir) : dir_(std::move(dir)) {}

  // Reads the range [from, from + bytes.size()), which may span several segments.
  Status read(Lsn from, MutableByteView bytes);

 private:
  Status open_segment(uint64_t segno);

  const std::filesystem::path dir_;
  Fd segment_;
  uint64_t segno_ = UINT64_MAX;
};

}  // namespace helium::agent
