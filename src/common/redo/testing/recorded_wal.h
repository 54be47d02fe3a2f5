// Loads the recorded WAL in tests/data/redo for tests and fuzzers.

#pragma once

#include <zstd.h>

#include <fstream>
#include <sstream>
#include <iterator>
#include <string>

#include "common/base/bytes.h"
#include "common/base/testing/source_dir.h"

namespace helium::redo::testing {

// Returns the decompressed WAL, or no bytes on error. The files were recorded from tests/redo_oracle/fixture.sql (for
// example "workload_15"), fixture_indexes.sql ("indexes_15") and fixture_maps.sql ("maps_18").
inline Bytes recorded_wal(const std::string& name) {
  std::ifstream file(source_path("tests/data/redo/" + name + ".wal.zst"), std::ios::binary);
  std::ostringstream content;
  content << file.rdbuf();
  const std::string packed = content.str();
  const auto size = ZSTD_getFrameContentSize(packed.data(), packed.size());
  if (size == ZSTD_CONTENTSIZE_ERROR || size == ZSTD_CONTENTSIZE_UNKNOWN) return {};
  Bytes wal(size);
  const size_t got = ZSTD_decompress(wal.data(), wal.size(), packed.data(), packed.size());
  if (ZSTD_isError(got) || got != wal.size()) return {};
  return wal;
}

}  // namespace helium::redo::testing
