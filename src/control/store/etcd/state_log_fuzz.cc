// Decodes arbitrary bytes as an entry of the state in etcd, and checks that what was decoded survives a round trip.
// Zero bytes separate the entry from its parts.
#include "control/store/etcd/state_log.h"

#include <sstream>
#include <string>

#include "common/base/check.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium;
  using namespace helium::state;
  std::istringstream input(std::string(reinterpret_cast<const char*>(data), size));
  const auto next_value = [&](const std::string&) -> Result<std::string> {
    std::string value;
    if (!std::getline(input, value, '\0')) return fail(ErrorCode::kUnavailable, "the part is missing");
    return value;
  };
  const std::string entry = next_value("").value_or("");
  if (const Result<RecordChanges> changes = etcd::decode_entry(entry, next_value)) {
    const std::string encoded = etcd::encode_entry({changes->revision, 1, 0}, encode_changes(*changes));
    CHECK(etcd::decode_entry(encoded, next_value).value() == *changes);
  }
  return 0;
}
