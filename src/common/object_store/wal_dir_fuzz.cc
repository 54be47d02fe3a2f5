// Checks that no object name makes the parsers read out of bounds, and that a horizon's name survives a round trip.

#include "common/base/check.h"
#include "common/object_store/wal_dir.h"

using namespace helium;

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view name(reinterpret_cast<const char*>(data), size);
  (void)parse_segment_name(name);
  (void)parse_horizon_name(name);
  if (size < 16) return 0;
  const WalHorizon horizon{Lsn(load<uint64_t>(name.data()) << 4 | 8), load<uint64_t>(name.data() + 8) | 1};
  CHECK(parse_horizon_name(horizon_name(horizon)) == horizon);
  return 0;
}
