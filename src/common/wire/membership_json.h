// Encodes the messages of a membership change as JSON for the safekeeper's management API and its clients.
//
//   membership   {"generation": 2, "members": [{"id", "host", "pg_port", "http_port"}], "new_members": [],
//                 "previous": []}
//   prepare      {"generation", "changer": 32 hex digits}
//   accept       {"membership", "changer"}; a forwarded membership has no changer
//   fill         {"generation", "term", "log_term", "flush_lsn": "0/1600000"}
//   reply        {"safekeeper_id", "membership", "promised_generation", "changer", "filling", "term", "log_term",
//                 "flush_lsn", "commit_lsn", "term_history": [{"term", "lsn"}]}; other fields are ignored
//
// All functions are pure. Decoding returns kInvalid, with a message that names the missing or malformed field. See
// docs/protocols/membership.md.

#pragma once

#include <string>
#include <string_view>

#include "common/base/result.h"
#include "common/wire/membership.h"

namespace helium::wire {

std::string encode_json(const Membership& membership);
std::string encode_json(const PrepareRequest& request);
std::string encode_json(const AcceptRequest& request);
std::string encode_json(const FillRequest& request);
std::string encode_json(const MembershipReply& reply);

Result<Membership> decode_membership_json(std::string_view text);
Result<PrepareRequest> decode_prepare_json(std::string_view text);
Result<AcceptRequest> decode_accept_json(std::string_view text);
Result<FillRequest> decode_fill_json(std::string_view text);
Result<MembershipReply> decode_membership_reply_json(std::string_view text);

}  // namespace helium::wire
