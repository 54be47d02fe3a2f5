// Decodes arbitrary text as a stored operation, and checks that a decoded operation survives another round trip.
#include "control/core/operations/operation_store.h"

#include "common/base/check.h"

using namespace helium::control;

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (const auto operation = decode_operation({reinterpret_cast<const char*>(data), size})) {
    const std::string again = encode_operation(*operation);
    CHECK(encode_operation(*decode_operation(again)) == again);
  }
  return 0;
}
