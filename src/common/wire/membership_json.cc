#include "common/wire/membership_json.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "common/wire/json_reader.h"

namespace helium::wire {
namespace {

using nlohmann::json;

json list_to_json(const std::vector<Member>& list) {
  json array = json::array();
  for (const Member& member : list) {
    array.push_back(
        {{"id", member.id}, {"host", member.host}, {"pg_port", member.pg_port}, {"http_port", member.http_port}});
  }
  return array;
}

json to_json(const Membership& membership) {
  return {{"generation", membership.generation},
          {"members", list_to_json(membership.members)},
          {"new_members", list_to_json(membership.new_members)},
          {"previous", list_to_json(membership.previous)}};
}

// Returns an unset id if the field is empty or missing.
ChangerId read_changer(JsonReader& in) {
  if (in.get_or<std::string>("changer", "").empty()) return {};
  return {in.parsed("changer", [](std::string_view text) { return parse_id_bytes("changer id", text); })};
}

std::vector<Member> read_member_list(JsonReader& in, const char* name) {
  std::vector<Member> members;
  if (!in.has(name)) return members;  // Empty lists may be left out.
  in.read_objects(name, [&](JsonReader& member) {
    if (members.size() == kMaxMembers) member.reject(fmt::format("the list has more than {} members", kMaxMembers));
    members.push_back({member.get<uint64_t>("id"), member.get<std::string>("host"), member.get<uint16_t>("pg_port"),
                       member.get<uint16_t>("http_port")});
  });
  return members;
}

Membership read_membership(JsonReader& in) {
  Membership membership{in.get<uint32_t>("generation"), read_member_list(in, "members"),
                        read_member_list(in, "new_members"), read_member_list(in, "previous")};
  if (in.status() && !is_valid_membership(membership)) {
    in.reject("invalid membership: a list must name each member once, and a joint membership must not have 'previous'");
  }
  return membership;
}

Membership read_membership_field(JsonReader& in) {
  Membership membership;
  in.read_object("membership", [&](JsonReader& object) { membership = read_membership(object); });
  return membership;
}

TermHistory read_term_history(JsonReader& in) {
  TermHistory history;
  in.read_objects("term_history", [&](JsonReader& entry) {
    history.push_back({entry.get<uint64_t>("term"), entry.parsed("lsn", parse_lsn)});
  });
  if (in.status() && !is_valid_history(history)) in.reject("field 'term_history' is not a valid term history");
  return history;
}

template <typename T, typename Read>
Result<T> decode(std::string_view text, Read read) {
  HELIUM_ASSIGN(const json object, parse_json_object(text));
  JsonReader in(object);
  T value = read(in);
  HELIUM_TRY(in.status());
  return value;
}

std::string changer_text(const ChangerId& changer) { return changer.is_valid() ? to_string(changer) : ""; }

}  // namespace

std::string encode_json(const Membership& membership) { return to_json(membership).dump(); }

std::string encode_json(const PrepareRequest& request) {
  return json{{"generation", request.generation}, {"changer", changer_text(request.changer)}}.dump();
}

std::string encode_json(const AcceptRequest& request) {
  return json{{"membership", to_json(request.membership)}, {"changer", changer_text(request.changer)}}.dump();
}

std::string encode_json(const FillRequest& request) {
  return json{{"generation", request.generation},
              {"term", request.term},
              {"log_term", request.log_term},
              {"flush_lsn", to_string(request.flush_lsn)}}
      .dump();
}

std::string encode_json(const MembershipReply& reply) {
  json history = json::array();
  for (const TermSwitch& entry : reply.history)
    history.push_back({{"term", entry.term}, {"lsn", to_string(entry.lsn)}});
  return json{{"safekeeper_id", reply.safekeeper_id},
              {"membership", to_json(reply.membership)},
              {"promised_generation", reply.promised_generation},
              {"changer", changer_text(reply.changer)},
              {"filling", reply.filling},
              {"term", reply.term},
              {"log_term", reply.log_term},
              {"flush_lsn", to_string(reply.flush_lsn)},
              {"commit_lsn", to_string(reply.commit_lsn)},
              {"term_history", std::move(history)}}
      .dump();
}

Result<Membership> decode_membership_json(std::string_view text) { return decode<Membership>(text, read_membership); }

Result<PrepareRequest> decode_prepare_json(std::string_view text) {
  return decode<PrepareRequest>(text, [](JsonReader& in) {
    return PrepareRequest{.generation = in.get<uint32_t>("generation"), .changer = read_changer(in)};
  });
}

Result<AcceptRequest> decode_accept_json(std::string_view text) {
  return decode<AcceptRequest>(text, [](JsonReader& in) {
    return AcceptRequest{.membership = read_membership_field(in), .changer = read_changer(in)};
  });
}

Result<FillRequest> decode_fill_json(std::string_view text) {
  return decode<FillRequest>(text, [](JsonReader& in) {
    return FillRequest{.generation = in.get<uint32_t>("generation"),
                       .term = in.get<uint64_t>("term"),
                       .log_term = in.get<uint64_t>("log_term"),
                       .flush_lsn = in.parsed("flush_lsn", parse_lsn)};
  });
}

Result<MembershipReply> decode_membership_reply_json(std::string_view text) {
  return decode<MembershipReply>(text, [](JsonReader& in) {
    return MembershipReply{.safekeeper_id = in.get<uint64_t>("safekeeper_id"),
                           .membership = read_membership_field(in),
                           .promised_generation = in.get<uint32_t>("promised_generation"),
                           .changer = read_changer(in),
                           .filling = in.get<bool>("filling"),
                           .term = in.get<uint64_t>("term"),
                           .log_term = in.get<uint64_t>("log_term"),
                           .flush_lsn = in.parsed("flush_lsn", parse_lsn),
                           .commit_lsn = in.parsed("commit_lsn", parse_lsn),
                           .history = read_term_history(in)};
  });
}

}  // namespace helium::wire
