// The key filter of a layer file is a Bloom filter over its keys. It lets a read skip layers that do not contain the
// key.
// The full specification is in docs/formats/layer_file.md.
//
// The filter is divided into pages, so a lookup reads one page. All bits of a key are in one 64-byte line, so a lookup
// touches one CPU cache line.
//   page: kFilterLines lines of 64 bytes, 60 zero bytes, u32 crc32c over page_no (u32) and bytes [0, 8188)
// A key with hash h (Key::hash) belongs to line (h * total lines) >> 64. Its six bit positions in that line are the
// 9-bit groups of h * 0x9E3779B97F4A7C15, starting at bit 0. With 10 bits per key, the false positive rate is about 1.5
// %.
//
// All functions are pure and safe from any thread.

#pragma once

#include <cstdint>
#include <span>

#include "common/base/bytes.h"
#include "common/base/result.h"
#include "pageserver/layer/format/layer_header.h"

namespace helium::layer {

inline constexpr size_t kFilterLineSize = 64;
inline constexpr size_t kFilterLines = 127;
inline constexpr size_t kFilterBitsPerKey = 10;
static_assert(kFilterLines * kFilterLineSize + 60 + 4 == kFilterPageSize);

Bytes build_filter(std::span<const uint64_t> key_hashes);  // returns whole pages, at least one

uint32_t filter_page_of(uint64_t key_hash, uint32_t pages);
// `page` must be the page that filter_page_of() selects, and must have passed validate_filter_page().
bool filter_may_contain(ByteView page, uint64_t key_hash, uint32_t pages);
Status validate_filter_page(ByteView page, uint32_t page_no);  // fails with kCorrupt

// A combined filter tests a key against 32 sets of one-page filters at once. It has one u32 for each bit of a filter
// page, and each set has one bit of that u32. It exists only in memory, and is empty when it is all zeros.
inline constexpr size_t kCombinedFilterSize = kFilterLines * kFilterLineSize * 8 * sizeof(uint32_t);
// Adds a filter that consists of the single page `page` to the sets in the bit mask `sets`.
void add_to_combined_filter(MutableByteView combined, ByteView page, uint32_t sets);
uint32_t sets_that_may_contain(ByteView combined, uint64_t key_hash);  // returns a bit mask

}  // namespace helium::layer
