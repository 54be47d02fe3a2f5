// A Greeting is what a client requests in its TLS server name and its startup packet. The functions here are pure, and
// all their input is untrusted.
//
// A client names an endpoint by the first label of the host name, by options=endpoint=ID, by user@ID, or by
// "endpoint=ID;" before the password. A "-pooler" suffix of the id selects the pool. A branch id must come with
// neon_lsn:LSN or neon_timestamp:TIME in the options.

#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/bytes.h"
#include "proxy/session/refusal.h"

namespace helium::proxy {

struct Target {
  std::string id;  // "ep-…" or "br-…", using only a-z, 0-9 and "-". Empty if the password may still name the endpoint.
  std::string lsn, timestamp;  // at most one is set, in canonical form
  bool is_pooled = false;
  bool is_point_in_time() const { return !lsn.empty() || !timestamp.empty(); }
};

// The parameters in the order of the startup packet, which is the order in which PostgreSQL applies them. A name may
// occur more than once.
using StartupParameters = std::vector<std::pair<std::string, std::string>>;

struct Greeting {
  Target target;
  std::string role, database;           // truncated to 63 bytes, as PostgreSQL does
  StartupParameters parameters;         // to be sent to PostgreSQL, without the proxy's own options
  uint16_t minor_version = 0;           // of protocol 3; the requested version, and after negotiate() the agreed one
  std::vector<std::string> extensions;  // the "_pq_." options that the client requested
};

// Parses `body`, a StartupMessage without its length word that wire::parse_startup_packet() has accepted.
StartupParameters startup_parameters(std::string_view body);
// Extracts the target, role and database. Refuses malformed or conflicting endpoint ids, and reserved roles.
ClientResult<Greeting> read_greeting(std::string_view server_name, uint16_t minor_version,
                                     const StartupParameters& parameters);
// Lowers the protocol version to what that major version of PostgreSQL supports. Returns the NegotiateProtocolVersion
// message that PostgreSQL would send, or no bytes. The proxy must create this message itself, because it precedes
// authentication.
Bytes negotiate(Greeting& greeting, int pg_version);
// Returns the StartupMessage to send to PostgreSQL.
Bytes encode_startup(const Greeting& greeting);
// Moves the endpoint id from the password's "endpoint=ID;" prefix into `target`, and returns the actual password.
ClientResult<std::string> take_endpoint_from_password(std::string_view password, Target& target);
std::unexpected<Refusal> no_endpoint_specified();

// Applies SASLprep (RFC 4013) as PostgreSQL does. A password that SASLprep rejects is returned unchanged.
std::string sasl_prepared(const std::string& password);
// Escapes text for messages and logs. Bytes other than printable ASCII become \xNN.
std::string printable(std::string_view text);

}  // namespace helium::proxy
