// Checks that no text of a policy reaches the script for nftables in a way that changes its structure.

#include <algorithm>

#include "common/base/check.h"
#include "common/sandbox/egress.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const auto egress = helium::sandbox::parse_egress({reinterpret_cast<const char*>(data), size});
  if (!egress) return 0;
  const std::string rules = helium::sandbox::egress_rules(*egress, {}, 4432);
  static const std::string without_policy = helium::sandbox::egress_rules({}, {}, 4432);
  CHECK(std::ranges::count(rules, ';') == std::ranges::count(without_policy, ';') &&
        std::ranges::count(rules, '{') == std::ranges::count(rules, '}'));
  return 0;
}
