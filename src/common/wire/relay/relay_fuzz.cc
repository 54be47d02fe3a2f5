// Parses arbitrary text as a request and as a response of the relay. What parses must survive a round trip, and must
// not name a file outside of its directory.

#include <string>

#include "common/base/check.h"
#include "common/wire/relay/relay.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium::wire;
  const std::string input(reinterpret_cast<const char*>(data), size);
  // The fuzzer would need long to find the names of the fields, so the input is also tried as their values.
  for (const std::string field : {"", "dir", "id", "port", "body"}) {
    const std::string text = field.empty() ? input : R"({"kind":"link","status":"ok",")" + field + "\":" + input + "}";
    if (const auto request = parse_relay_request(text)) {
      CHECK(parse_relay_request(encode_relay_request(*request).substr(4)) == *request);
      CHECK(!(request->dir + request->id).contains('/'));
    }
    if (const auto response = parse_relay_response(text))
      CHECK(parse_relay_response(encode_relay_response(*response).substr(4)) == *response);
  }
  return 0;
}
