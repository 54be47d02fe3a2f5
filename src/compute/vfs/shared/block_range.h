// BlockRange is a range of consecutive blocks in one segment file.

#pragma once

#include <cstdint>

namespace helium::vfs {

struct BlockRange {
  static constexpr uint32_t kPackedCountMax = 4095;

  uint32_t first = 0;
  uint32_t count = 0;

  constexpr uint32_t end() const { return first + count; }
  constexpr uint32_t middle() const { return first + count / 2; }
  // Returns the encoding that mailboxes and prefetch hints use.
  constexpr uint32_t packed() const { return count << 20 | first; }
  static constexpr BlockRange unpack(uint32_t word) { return {word & 0xFFFFF, word >> 20}; }
  friend constexpr bool operator==(BlockRange, BlockRange) = default;
};

}  // namespace helium::vfs
