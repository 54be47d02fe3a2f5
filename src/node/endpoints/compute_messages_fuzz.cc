// Decodes arbitrary text as the reply of a node. What decodes must survive a round trip.

#include <string>

#include "common/base/check.h"
#include "node/endpoints/compute_messages.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium::node;
  const std::string input(reinterpret_cast<const char*>(data), size);
  // The fuzzer would need long to find the names of the fields, so the input is also tried as their values.
  for (const std::string field : {"", "pid", "computes", "platforms", "error_code"}) {
    const auto reply = decode_compute_reply(field.empty() ? input : "{\"" + field + "\":" + input + "}\n");
    const std::string encoded = encode_compute_reply(reply);
    CHECK(encode_compute_reply(decode_compute_reply(encoded)) == encoded);
  }
  for (const std::string& text : {input, R"({"groups":[{"usage":{"used_bytes":)" + input + "}}]}"}) {
    if (const auto load = decode_machine_load(text)) CHECK(decode_machine_load(encode_machine_load(*load)).has_value());
  }
  return 0;
}
