// Feeds two arbitrary lines to the server as client messages and checks that authentication never succeeds. Also uses
// the input as server responses and as a verifier.

#include "common/auth/scram.h"
#include "common/base/check.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium;
  using namespace helium::auth;
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  const std::string_view first = text.substr(0, text.find('\n')), last = text.substr(text.find('\n') + 1);
  static const ScramVerifier verifier = mock_verifier(as_bytes("secret"), "role");
  for (const std::string_view mechanism : {kScram, kScramPlus}) {
    ScramServer server(verifier, Bytes(mechanism == kScram ? 0 : 1), "n");
    if (server.first(mechanism, first)) CHECK(!server.last(last));
  }
  ScramClient client(verifier, {}, "n");
  if (client.last(first)) (void)client.verify(last);
  if (const auto parsed = parse_verifier(text)) CHECK(parse_verifier(format_verifier(*parsed)) == parsed);
  return 0;
}
