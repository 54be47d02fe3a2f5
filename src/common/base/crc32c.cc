#include "common/base/crc32c.h"

#include <array>

#ifdef __SSE4_2__
#include <nmmintrin.h>
#endif

namespace helium {
#ifdef __SSE4_2__
namespace {

// The CRC instruction has a latency of three cycles, but a new one can start every cycle. Three stripes of the input
// are therefore processed in an interleaved loop.
constexpr size_t kStripeBytes = 448;

// Returns the CRC state that results from appending one stripe of zeros to `state`. The operation is linear, so it uses
// one lookup table for each byte of the state.
uint32_t advance_by_stripe(uint64_t state) {
  static const auto tables = [] {
    std::array<std::array<uint32_t, 256>, 4> result;
    for (uint64_t i = 0; i < 4 * 256; ++i) {
      uint64_t sum = i % 256 << (i / 256 * 8);
      for (size_t at = 0; at < kStripeBytes; at += 8) sum = _mm_crc32_u64(sum, 0);
      result[i / 256][i % 256] = static_cast<uint32_t>(sum);
    }
    return result;
  }();
  return tables[0][state & 255] ^ tables[1][state >> 8 & 255] ^ tables[2][state >> 16 & 255] ^ tables[3][state >> 24];
}

[[gnu::noinline]] uint64_t add_three_stripes(uint64_t first, const uint8_t* p) {
  uint64_t second = 0, third = 0;
  for (const uint8_t* end = p + kStripeBytes; p < end; p += 8) {
    first = _mm_crc32_u64(first, load<uint64_t>(p));
    second = _mm_crc32_u64(second, load<uint64_t>(p + kStripeBytes));
    third = _mm_crc32_u64(third, load<uint64_t>(p + 2 * kStripeBytes));
  }
  return advance_by_stripe(advance_by_stripe(first) ^ second) ^ third;
}

}  // namespace
#endif

Crc32c& Crc32c::add(ByteView bytes) {
  const auto* p = reinterpret_cast<const uint8_t*>(bytes.data());
  size_t size = bytes.size();
#ifdef __SSE4_2__
  uint64_t wide = state_;
  for (; size >= 3 * kStripeBytes; size -= 3 * kStripeBytes, p += 3 * kStripeBytes) wide = add_three_stripes(wide, p);
  while (size >= 8) {
    wide = _mm_crc32_u64(wide, load<uint64_t>(p));
    p += 8;
    size -= 8;
  }
  auto narrow = static_cast<uint32_t>(wide);
  if (size >= 4) {
    narrow = _mm_crc32_u32(narrow, load<uint32_t>(p));
    p += 4;
    size -= 4;
  }
  while (size > 0) {
    narrow = _mm_crc32_u8(narrow, *p++);
    --size;
  }
  state_ = narrow;
#else
  static constexpr auto kTable = [] {
    std::array<uint32_t, 256> table{};
    for (uint32_t i = 0; i < 256; ++i) {
      uint32_t c = i;
      for (int bit = 0; bit < 8; ++bit) c = (c & 1) ? (c >> 1) ^ 0x82F63B78u : c >> 1;
      table[i] = c;
    }
    return table;
  }();
  for (; size > 0; --size) state_ = kTable[(state_ ^ *p++) & 0xFF] ^ (state_ >> 8);
#endif
  return *this;
}

}  // namespace helium
