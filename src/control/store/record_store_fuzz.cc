// Decodes arbitrary text as a copy of the state and as the body of a timeline, and checks that what was decoded
// survives another round trip.
#include "control/store/records.h"

#include "common/base/check.h"
#include "control/store/sqlite/state_columns.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium::state;
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  if (const auto changes = decode_changes(text)) CHECK(decode_changes(encode_changes(*changes)).value() == *changes);
  if (const auto timeline = decode_columns<TimelineConfig>(text)) {
    const std::string encoded = encode_columns(*timeline);
    CHECK(encode_columns(decode_columns<TimelineConfig>(encoded).value()) == encoded);
  }
  return 0;
}
