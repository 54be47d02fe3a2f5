// Encodes and decodes GIN's compressed posting lists, which store ascending heap TIDs as differences. The input is
// untrusted.
//
// A list ("segment") consists of the first TID (6 bytes, see index_tuple.h), a u16 length, that many bytes, and a zero
// byte if the length is odd. A TID is treated as the 43-bit number block << 11 | offset. Each byte holds 7 bits of a
// difference, low bits first, and a continuation bit. The size of a TidNumbers is bounded by what a page or a record
// can hold (about 8,000 and 11,000 TIDs).
// Source: PostgreSQL 15 ginpostinglist.c, ginblock.h.

#pragma once

#include <cstdint>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/result.h"

namespace helium::redo {

using TidNumbers = std::vector<uint64_t>;

// Returns the list at the start of `bytes`, including its padding. Returns kRedo if the list is truncated.
Result<ByteView> gin_list_at(ByteView bytes);
// Decodes a list from gin_list_at(). Returns kRedo if the TIDs are invalid or not ascending.
Result<TidNumbers> decode_gin_list(ByteView list);
// Decodes an array of 6-byte TIDs. Returns kRedo if the TIDs are invalid or not ascending.
Result<TidNumbers> decode_gin_tids(ByteView tids);
// Returns the sorted union of both lists, without duplicates.
TidNumbers merge_gin_tids(const TidNumbers& a, const TidNumbers& b);
// Encodes a list. Returns kRedo if `tids` is empty or the result is longer than a page.
Result<Bytes> encode_gin_list(const TidNumbers& tids);

}  // namespace helium::redo
