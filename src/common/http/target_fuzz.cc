// Parses arbitrary text as a request target, and checks that an accepted target survives encoding and decoding
// unchanged.
#include "common/http/target.h"

#include "common/base/check.h"
#include "common/base/text/percent_encoding.h"

using namespace helium;
using namespace helium::http;

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const auto target = parse_target({reinterpret_cast<const char*>(data), size});
  if (!target) return 0;
  std::string text = "/";
  for (const std::string& segment : target->path) text += percent_encode(segment) + "/";
  text += "?";
  for (const auto& [name, value] : target->query) text += percent_encode(name) + "=" + percent_encode(value) + "&";
  const auto reparsed = parse_target(text);
  CHECK(reparsed && reparsed->path == target->path && reparsed->query == target->query);
  return 0;
}
