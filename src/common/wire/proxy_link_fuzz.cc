// Fuzzes the parsers for link messages and the copy of roles, which a hostile agent controls, and for routes.

#include "common/wire/proxy_link.h"
#include "common/wire/route.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium::wire;
  std::string text(reinterpret_cast<const char*>(data), size);
  (void)find_in_roles_copy("helium roles 1 de\n" + text + "\nend\n", "de", "61");
  (void)parse_ip_range(text);
  (void)parse_route(text);
  while (take_link_message(text).value_or(std::nullopt)) {
  }
  return 0;
}
