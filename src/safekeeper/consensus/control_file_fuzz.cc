// Decodes arbitrary bytes as a control file. A file that decodes must encode to the same bytes.
// The checksum is corrected first so that the fuzzer reaches the payload decoder.

#include <algorithm>

#include "common/base/check.h"
#include "common/base/crc32c.h"
#include "safekeeper/consensus/control_file.h"

using namespace helium;

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  Bytes bytes(reinterpret_cast<const std::byte*>(data), reinterpret_cast<const std::byte*>(data) + size);
  if (bytes.size() >= 16) store(bytes.data() + 12, crc32c(ByteView(bytes).subspan(16)));
  if (const auto control = safekeeper::decode_control_file(bytes)) {
    const Bytes again = safekeeper::encode_control_file(*control);
    CHECK(again == bytes);
    CHECK(*safekeeper::decode_control_file(again) == *control);
  }
  return 0;
}
