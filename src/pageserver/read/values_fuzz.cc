// Goal: no bytes from a damaged layer or index make a decoder read out of bounds or disagree with its encoder.
// Method: decode the input as each kind of value. If that succeeds, encode and decode it again.

#include "common/base/check.h"
#include "pageserver/read/values.h"
#include "pageserver/read/source_times.h"

using namespace helium;
using namespace helium::pageserver;

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const ByteView bytes(reinterpret_cast<const std::byte*>(data), size);
  if (const auto value = decode_rel_size(bytes)) CHECK(*decode_rel_size(encode(*value)) == *value);
  if (const auto value = decode_source_batch(bytes)) CHECK(std::ranges::equal(encode(*value), bytes));
  if (const auto value = decode_wal_position(bytes)) CHECK(*decode_wal_position(encode(*value)) == *value);
  if (const auto value = decode_repl_origin(bytes)) CHECK(*decode_repl_origin(encode(*value)) == *value);
  if (const auto value = decode_aux_file(bytes)) CHECK(*decode_aux_file(encode(*value)) == *value);
  if (const auto value = decode_timeline_metadata(bytes)) CHECK(*decode_timeline_metadata(encode(*value)) == *value);
  (void)decode_zero_range(bytes);
  (void)decode_slru_size(bytes);
  return 0;
}
