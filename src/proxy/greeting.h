// Greeting: what a client asks for, from its TLS server name and its startup packet. Pure; all input is a stranger's.
//
// An endpoint is named by the host's first label, by options=endpoint=ID, by user@ID, or by "endpoint=ID;" before the password.
// "-pooler" behind the id is dropped. A branch's id comes with neon_lsn:LSN or neon_timestamp:TIME in the options.

#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "proxy/refusal.h"

namespace helium::proxy {

struct Target {
  std::string id;  // "ep-…" or "br-…", of a-z, 0-9 and "-"; empty while the password may still name it
  std::string lsn, timestamp;  // at most one, in one spelling for each value
  bool is_in_the_past() const { return !lsn.empty() || !timestamp.empty(); }
};

// In the order of the startup packet, in which PostgreSQL applies them. A name may occur more than once.
using StartupParameters = std::vector<std::pair<std::string, std::string>>;

struct Greeting {
  Target target;
  std::string role, database;           // cut to 63 bytes, as PostgreSQL cuts them
  StartupParameters parameters;         // for PostgreSQL: without what was meant for us
  uint16_t minor_version = 0;           // of protocol 3: as requested, and after negotiate() as agreed
  std::vector<std::string> extensions;  // the "_pq_." options that the client requested
};

// `body`: a StartupMessage after its length word, which wire::parse_startup_packet() has accepted.
StartupParameters startup_parameters(std::string_view body);
Verdict<Greeting> read_greeting(std::string_view server_name, uint16_t minor_version,
                                const StartupParameters& parameters);
// Lowers the protocol version to what that major version of PostgreSQL supports. Returns the NegotiateProtocolVersion
// message that it would send, or nothing. The message precedes authentication, so the proxy must make it.
Bytes negotiate(Greeting& greeting, int pg_version);
// The StartupMessage for PostgreSQL.
Bytes encode_startup(const Greeting& greeting);
// Returns the password proper.
Verdict<std::string> take_endpoint_from_password(std::string_view password, Target& target);
std::unexpected<Refusal> no_endpoint_named();

// RFC 4013 as PostgreSQL applies it: a password that it does not allow stays as it is.
std::string sasl_prepared(const std::string& password);
// For messages and logs: printable ASCII, the rest as \xNN.
std::string printable(std::string_view text);

}  // namespace helium::proxy
