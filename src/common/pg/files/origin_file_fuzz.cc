// Checks that no input makes the origin file decoder read out of bounds. The input is decoded as it is and again with a
// corrected checksum. An accepted file must survive a round trip.

#include "common/base/check.h"
#include "common/base/crc32c.h"
#include "common/pg/files/origin_file.h"

using namespace helium;

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  Bytes bytes(reinterpret_cast<const std::byte*>(data), reinterpret_cast<const std::byte*>(data) + size);
  (void)pg::decode_origin_file(bytes);
  if (size < 4) return 0;
  store(bytes.data() + size - 4, crc32c(ByteView(bytes).first(size - 4)));
  if (const auto origins = pg::decode_origin_file(bytes))
    CHECK(*pg::decode_origin_file(pg::encode_origin_file(*origins)) == *origins);
  return 0;
}
