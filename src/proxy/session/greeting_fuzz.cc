// Fuzzes everything that an unauthenticated client can send before SCRAM (for SCRAM, see common/auth/scram_fuzz.cc).
// The input is a server name up to the first newline, followed by a startup packet. The same bytes are also used as a
// password and as session traffic.

#include "common/base/check.h"
#include "proxy/session/greeting.h"
#include "proxy/session/traffic.h"
#include "common/wire/pgwire.h"
#include "common/wire/proxy_link.h"

namespace {

using namespace helium;
using namespace helium::proxy;

// Checks that the target's id, LSN and timestamp contain no special characters, because the proxy inserts them into
// JSON, and the id into a file path, without escaping.
void check_needs_no_escaping(const Target& target) {
  CHECK(target.id.find_first_of(std::string_view("./\0", 3)) == std::string::npos);
  CHECK((target.id + target.lsn + target.timestamp).find_first_of("\"\\\r\n") == std::string::npos);
}

void greet(std::string_view server_name, const StartupParameters& parameters) {
  const ClientResult<Greeting> greeting = read_greeting(server_name, 0, parameters);
  if (!greeting) return;
  check_needs_no_escaping(greeting->target);
  CHECK(!wire::is_reserved_role(greeting->role));
  for (const auto& [name, value] : greeting->parameters) CHECK(name != "user" || value == greeting->role);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string text(reinterpret_cast<const char*>(data), size);
  const std::string first = text.substr(0, text.find('\n')), remainder = text.substr(text.find('\n') + 1);
  if (wire::parse_startup_packet(as_bytes(remainder))) greet(first, startup_parameters(remainder));
  greet("", {{"user", first}, {"options", remainder}});
  if (Target target; take_endpoint_from_password(text, target)) check_needs_no_escaping(target);
  sasl_prepared(first);

  Traffic at_once, byte_by_byte;
  at_once.from_client(as_bytes(text));
  for (const char& byte : text) byte_by_byte.from_client(as_bytes(std::string_view(&byte, 1)));
  at_once.from_server(as_bytes(remainder));
  for (const char& byte : remainder) byte_by_byte.from_server(as_bytes(std::string_view(&byte, 1)));
  CHECK(at_once.is_busy() == byte_by_byte.is_busy());
  return 0;
}
