// Decodes arbitrary text as a stored operation, and checks that a decoded operation survives another round trip.
#include "control/core/operations/operation_store.h"

#include "common/base/check.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (const auto operation = helium::control::decode_operation({reinterpret_cast<const char*>(data), size})) {
    const std::string encoded = helium::control::encode_operation(*operation);
    CHECK(helium::control::encode_operation(*helium::control::decode_operation(encoded)) == encoded);
  }
  return 0;
}
