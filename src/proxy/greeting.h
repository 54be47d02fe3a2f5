// Greeting: what a client asks for, from its TLS server name and its startup packet. Pure; all input is a stranger's.
//
// An endpoint is named by the host's first label, by options=endpoint=ID, by user@ID, or by "endpoint=ID;" before the password.
// "-pooler" behind the id is dropped. A branch's id comes with neon_lsn:LSN or neon_timestamp:TIME in the options.

#pragma once

#include <map>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "proxy/refusal.h"

namespace helium::proxy {

struct Target {
  std::string id;  // "ep-…" or "br-…", of a-z, 0-9 and "-"; empty while the password may still name it
  std::string lsn, timestamp;  // at most one, in one spelling for each value
  bool is_in_the_past() const { return !lsn.empty() || !timestamp.empty(); }
};

struct Greeting {
  Target target;
  std::string role;
  std::map<std::string, std::string> parameters;  // for PostgreSQL: without what was meant for us
  Bytes negotiation;                              // NegotiateProtocolVersion, if it asked for more than 3.0
};

Verdict<Greeting> read_greeting(std::string_view server_name, uint16_t minor_version,
                                std::map<std::string, std::string> parameters);
// Returns the password proper.
Verdict<std::string> take_endpoint_from_password(std::string_view password, Target& target);
std::unexpected<Refusal> no_endpoint_named();

// RFC 4013 as PostgreSQL applies it: a password that it does not allow stays as it is.
std::string sasl_prepared(const std::string& password);
// For messages and logs: printable ASCII, the rest as \xNN.
std::string printable(std::string_view text);

}  // namespace helium::proxy
