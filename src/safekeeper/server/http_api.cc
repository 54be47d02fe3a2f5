#include "safekeeper/server/http_api.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "common/base/pg_version.h"
#include "common/wire/json_reader.h"
#include "common/wire/membership_json.h"
#include "common/base/text/json.h"

namespace helium::safekeeper {
namespace {

using nlohmann::json;

http::Response respond(const json& body, int status = 200) { return {.status = status, .body = body.dump()}; }

http::Response respond(const Error& error) {
  http::Response response = http::error_response(error);
  if (error.code == ErrorCode::kFenced) response.status = 409;
  if (error.code == ErrorCode::kNoSpace) response.status = 507;
  return response;
}

json to_json(const TermHistory& history) {
  json entries = json::array();
  for (const TermSwitch& entry : history) entries.push_back({{"term", entry.term}, {"lsn", to_string(entry.lsn)}});
  return entries;
}

json to_json(const Timeline& timeline) {
  const TimelineView view = timeline.view();
  const TimelineConstants& constants = timeline.constants();
  json members = json::array();
  for (const wire::Member& member : view.membership.members) {
    members.push_back(
        {{"id", member.id}, {"host", member.host}, {"pg_port", member.pg_port}, {"http_port", member.http_port}});
  }
  json readers = json::array();
  for (const ReaderStatus& reader : timeline.listeners().readers()) {
    readers.push_back({{"name", reader.name},
                       {"kind", reader.kind},
                       {"sent_lsn", to_string(reader.sent)},
                       {"received_lsn", to_string(reader.received)},
                       {"flush_lsn", to_string(reader.flushed)},
                       {"apply_lsn", to_string(reader.applied)}});
  }
  json peers = json::array();
  for (const PeerStatus& peer : timeline.peers()) {
    peers.push_back({{"id", peer.progress.safekeeper_id},
                     {"log_term", peer.progress.log_term},
                     {"flush_lsn", to_string(peer.progress.flush_lsn)},
                     {"commit_lsn", to_string(peer.progress.commit_lsn)},
                     {"heard_ms_ago", peer.age.count()}});
  }
  return {{"tenant_id", to_string(timeline.id().tenant)},
          {"timeline_id", to_string(timeline.id().timeline)},
          {"state", "active"},
          {"safekeeper_id", constants.safekeeper_id},
          {"pg_version", constants.pg_version},
          {"system_id", std::to_string(constants.system_id)},
          {"generation", view.membership.generation},
          {"members", members},
          {"membership", parse_json(wire::encode_json(view.membership))},
          {"filling", view.filling},
          {"term", view.term},
          {"log_term", view.log_term},
          {"start_lsn", to_string(view.start_lsn)},
          {"flush_lsn", to_string(view.flush_lsn)},
          {"commit_lsn", to_string(view.commit_lsn)},
          {"residency", residency_name(view.residency)},
          {"local_start_lsn", to_string(view.local_start_lsn)},
          {"backup_lsn", to_string(view.backup_lsn)},
          {"remote_consistent_lsn", to_string(view.remote_consistent_lsn)},
          {"term_history", to_json(view.history)},
          {"peers", peers},
          {"readers", readers}};
}

Result<uint64_t> parse_u64(std::string_view text) {
  uint64_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (text.empty() || error != std::errc() || end != text.data() + text.size()) {
    return fail(ErrorCode::kInvalid, fmt::format("'{}' is not a number", text));
  }
  return value;
}

void read_members(wire::JsonReader& fields, wire::Membership& membership) {
  membership.generation = fields.get_or<uint32_t>("generation", 1);
  fields.read_objects("members", [&](wire::JsonReader& member) {
    membership.members.push_back({.id = member.get<uint64_t>("id"),
                                  .host = member.get<std::string>("host"),
                                  .pg_port = member.get<uint16_t>("pg_port"),
                                  .http_port = member.get<uint16_t>("http_port")});
  });
}

Result<ControlFile> parse_create(const std::string& body, uint64_t safekeeper_id) {
  HELIUM_ASSIGN(const json object, wire::parse_json_object(body));
  wire::JsonReader fields(object);
  ControlFile control;
  control.safekeeper_id = safekeeper_id;
  control.id.tenant = fields.parsed("tenant_id", parse_tenant_id);
  control.id.timeline = fields.parsed("timeline_id", parse_timeline_id);
  control.pg_version = fields.get<uint32_t>("pg_version");
  control.system_id = fields.parsed("system_id", parse_u64);
  control.acceptor.start_lsn = fields.parsed("start_lsn", parse_lsn);
  // A "membership" field means that a membership change is adding this safekeeper. The timeline then starts in the
  // filling state, in which it neither votes nor counts toward a quorum until it has fetched the WAL (rule 8).
  if (object.contains("membership")) {
    HELIUM_ASSIGN(const wire::AcceptRequest change, wire::decode_accept_json(body));
    if (!change.membership.is_joint() || wire::is_in(change.membership.members, safekeeper_id)) {
      return fail(ErrorCode::kInvalid, "field 'membership' must be a joint membership that adds this safekeeper");
    }
    control.acceptor.membership = change.membership;
    control.acceptor.promised_generation = change.membership.generation;
    control.acceptor.changer = change.changer;
    control.acceptor.filling = true;
  } else {
    read_members(fields, control.acceptor.membership);
  }
  HELIUM_TRY(fields.status());
  if (!is_supported_pg_version(control.pg_version)) {
    return fail(ErrorCode::kInvalid, fmt::format("pg_version {} is not supported, only versions {} to {} are",
                                                 control.pg_version, kOldestPgVersion, kNewestPgVersion));
  }
  if (!control.acceptor.start_lsn.is_valid() || control.acceptor.start_lsn.bytes() % 8 != 0) {
    return fail(ErrorCode::kInvalid,
                fmt::format("start_lsn {} is not the end of a WAL record: it must be a nonzero multiple of 8",
                            to_string(control.acceptor.start_lsn)));
  }
  if (!wire::is_member(control.acceptor.membership, safekeeper_id)) {
    return fail(ErrorCode::kInvalid, fmt::format("safekeeper {} is not among the members", safekeeper_id));
  }
  if (!wire::is_valid_membership(control.acceptor.membership)) {
    return fail(ErrorCode::kInvalid, "field 'members' must list each safekeeper once, with an id of 1 or higher");
  }
  control.acceptor.commit_lsn = control.acceptor.start_lsn;
  control.flushed_lsn = control.acceptor.start_lsn;
  control.verify_lsn = control.acceptor.start_lsn;
  control.local_start_lsn = control.acceptor.start_lsn;
  return control;
}

Result<TenantTimelineId> parse_timeline_path(const http::Request& request) {
  HELIUM_ASSIGN(const TenantId tenant, parse_tenant_id(request.params.at("tenant_id")));
  HELIUM_ASSIGN(const TimelineId timeline, parse_timeline_id(request.params.at("timeline_id")));
  return TenantTimelineId{tenant, timeline};
}

Result<std::shared_ptr<Timeline>> find_timeline(Safekeeper& safekeeper, const http::Request& request) {
  HELIUM_ASSIGN(const TenantTimelineId id, parse_timeline_path(request));
  return safekeeper.timeline(id);
}

// Returns the fields that the control plane's periodic health check needs.
json to_brief_json(const Timeline& timeline) {
  const TimelineView view = timeline.view();
  json entry;  // An initializer list would allocate a temporary array for each field.
  entry["tenant_id"] = to_string(timeline.id().tenant);
  entry["timeline_id"] = to_string(timeline.id().timeline);
  entry["state"] = "active";
  entry["filling"] = view.filling;
  entry["generation"] = view.membership.generation;
  entry["is_joint"] = view.membership.is_joint();
  entry["log_term"] = view.log_term;
  entry["flush_lsn"] = to_string(view.flush_lsn);
  entry["commit_lsn"] = to_string(view.commit_lsn);
  entry["remote_consistent_lsn"] = to_string(view.remote_consistent_lsn);
  return entry;
}

json to_state_json(const TenantTimelineId& id, const char* state) {
  return {{"tenant_id", to_string(id.tenant)}, {"timeline_id", to_string(id.timeline)}, {"state", state}};
}

json to_list_entry(const Safekeeper::TimelineListing& listing, bool is_brief) {
  if (listing.timeline && listing.timeline->recovered())
    return is_brief ? to_brief_json(*listing.timeline) : to_json(*listing.timeline);
  json entry = to_state_json(listing.id, listing.timeline ? "recovering" : "broken");
  if (!listing.timeline) entry["reason"] = listing.error_text;
  return entry;
}

json list_all(const Safekeeper& safekeeper, bool is_brief) {
  json all = json::array();
  for (const Safekeeper::TimelineListing& listing : safekeeper.timelines())
    all.push_back(to_list_entry(listing, is_brief));
  return all;
}

json list_changes(const Safekeeper& safekeeper, std::string_view cursor, bool is_brief) {
  // A cursor of another process is not valid, because timelines may have been lost in between.
  static const std::string prefix = hex(random_id_bytes()) + "-";
  const Result<uint64_t> position = parse_u64(cursor.starts_with(prefix) ? cursor.substr(prefix.size()) : "");
  const ActivityTable::Changes changes =
      safekeeper.activity().changes_since(position ? std::optional(*position) : std::nullopt);
  json response{{"cursor", prefix + std::to_string(changes.position)}, {"is_complete", !changes.ids}};
  json& entries = response["timelines"] = changes.ids ? json::array() : list_all(safekeeper, is_brief);
  if (!changes.ids) return response;
  for (const TenantTimelineId& id : *changes.ids) {
    const std::optional<Safekeeper::TimelineListing> listing = safekeeper.find_listing(id);
    entries.push_back(listing ? to_list_entry(*listing, is_brief) : to_state_json(id, "deleted"));
  }
  return response;
}

bool has_flag(const http::Request& request, const char* name) {
  return request.query.contains(name) && request.query.at(name) == "true";
}

Result<json> list(Safekeeper& safekeeper, const http::Request& request) {
  const bool is_brief = has_flag(request, "brief");
  const auto cursor = request.query.find("cursor");
  return cursor == request.query.end() ? list_all(safekeeper, is_brief)
                                       : list_changes(safekeeper, cursor->second, is_brief);
}

Result<json> create(Safekeeper& safekeeper, const http::Request& request) {
  HELIUM_ASSIGN(const ControlFile control, parse_create(request.body, safekeeper.id()));
  HELIUM_TRY(safekeeper.create_timeline(control));
  HELIUM_ASSIGN(const auto timeline, safekeeper.timeline(control.id));
  if (control.acceptor.filling) {
    // The timeline may remain from an earlier attempt, with an older membership.
    HELIUM_ASSIGN(
        const wire::MembershipReply reply,
        timeline->acceptor().accept({.membership = control.acceptor.membership, .changer = control.acceptor.changer}));
    return parse_json(wire::encode_json(reply));
  }
  return to_json(*timeline);
}

Result<json> show(Safekeeper& safekeeper, const http::Request& request) {
  HELIUM_ASSIGN(const auto timeline, find_timeline(safekeeper, request));
  return to_json(*timeline);
}

Result<json> remove(Safekeeper& safekeeper, const http::Request& request) {
  HELIUM_ASSIGN(const TenantTimelineId id, parse_timeline_path(request));
  if (const auto parameter = request.query.find("generation"); parameter != request.query.end()) {
    HELIUM_ASSIGN(const uint64_t generation, parse_u64(parameter->second));
    HELIUM_TRY(safekeeper.leave_timeline(id, generation));
  } else {
    HELIUM_TRY(safekeeper.delete_timeline(id));
  }
  return json{{"deleted", true}};
}

Result<json> catch_up(Safekeeper& safekeeper, const http::Request& request) {
  HELIUM_ASSIGN(const auto timeline, find_timeline(safekeeper, request));
  HELIUM_ASSIGN(const json object, wire::parse_json_object(request.body));
  wire::JsonReader fields(object);
  const HostPort peer = fields.parsed("peer", parse_host_port);
  const Lsn upto = fields.parsed("upto_lsn", parse_lsn);
  const uint64_t log_term = fields.get<uint64_t>("log_term");
  const uint32_t generation = fields.get_or<uint32_t>("generation", timeline->view().membership.generation);
  TermHistory history;
  fields.read_objects("term_history", [&](wire::JsonReader& entry) {
    history.push_back({entry.get<uint64_t>("term"), entry.parsed("lsn", parse_lsn)});
  });
  HELIUM_TRY(fields.status());
  HELIUM_TRY(timeline->acceptor().catch_up(peer, generation, log_term, history, upto));
  return to_json(*timeline);
}

// -- backup -----------------------------------------------------------------------------------------------------------

Result<WalBackup*> find_backup(Safekeeper& safekeeper) {
  if (safekeeper.backup() != nullptr) return safekeeper.backup();
  return fail(ErrorCode::kInvalid, "this safekeeper runs without --object-store, so it uploads no WAL");
}

Result<json> upload_wal(Safekeeper& safekeeper, const http::Request& request) {
  HELIUM_ASSIGN(WalBackup* const backup, find_backup(safekeeper));
  HELIUM_ASSIGN(const auto timeline, find_timeline(safekeeper, request));
  HELIUM_ASSIGN(const Lsn uploaded_lsn, backup->upload(timeline));
  return json{{"uploaded_lsn", to_string(uploaded_lsn)}};
}

Result<json> repair_wal(Safekeeper& safekeeper, const http::Request& request) {
  HELIUM_ASSIGN(WalBackup* const backup, find_backup(safekeeper));
  HELIUM_ASSIGN(const auto timeline, find_timeline(safekeeper, request));
  HELIUM_ASSIGN(const json body, wire::parse_json_object(request.body));
  HELIUM_ASSIGN(const std::string key, wire::json_field<std::string>(body, "key"));
  HELIUM_TRY(backup->repair(timeline, key));
  return json::object();
}

Result<json> recovery_point(Safekeeper& safekeeper, const http::Request& request) {
  HELIUM_ASSIGN(WalBackup* const backup, find_backup(safekeeper));
  // Report the current positions, and not those of up to a second ago.
  const bool is_complete = safekeeper.observe_timelines();
  const std::vector<TenantTimelineId> visited = safekeeper.activity().snapshot().to_visit;
  const auto* only = has_flag(request, "skip_dormant") ? &visited : nullptr;
  json timelines = json::array();
  for (const TimelineRecoveryPoint& point : backup->recovery_points(only)) {
    timelines.push_back({{"tenant_id", to_string(point.id.tenant)},
                         {"timeline_id", to_string(point.id.timeline)},
                         {"commit_lsn", to_string(point.commit_lsn)},
                         {"uploaded_lsn", to_string(point.uploaded_lsn)},
                         {"lag_ms", point.lag.count()},
                         {"is_known", point.is_known},
                         {"error", point.error}});
  }
  return json{{"interval_ms", backup->interval().count()},
              {"lag_ms", backup->max_lag(only).count()},
              {"is_complete", is_complete},
              {"fence_reason", backup->fence_reason()},
              {"timelines", timelines}};
}

// -- membership -------------------------------------------------------------------------------------------------------

json to_json(const wire::MembershipReply& reply) { return parse_json(wire::encode_json(reply)); }

Result<json> membership(Safekeeper& safekeeper, const http::Request& request) {
  HELIUM_ASSIGN(const auto timeline, find_timeline(safekeeper, request));
  return to_json(timeline->acceptor().membership());
}

Result<json> prepare(Safekeeper& safekeeper, const http::Request& request) {
  HELIUM_ASSIGN(const auto timeline, find_timeline(safekeeper, request));
  HELIUM_ASSIGN(const wire::PrepareRequest change, wire::decode_prepare_json(request.body));
  HELIUM_ASSIGN(const wire::MembershipReply reply, timeline->acceptor().prepare(change));
  return to_json(reply);
}

Result<json> accept(Safekeeper& safekeeper, const http::Request& request) {
  HELIUM_ASSIGN(const auto timeline, find_timeline(safekeeper, request));
  HELIUM_ASSIGN(const wire::AcceptRequest change, wire::decode_accept_json(request.body));
  HELIUM_ASSIGN(const wire::MembershipReply reply, timeline->acceptor().accept(change));
  return to_json(reply);
}

Result<json> fill(Safekeeper& safekeeper, const http::Request& request) {
  HELIUM_ASSIGN(const auto timeline, find_timeline(safekeeper, request));
  HELIUM_ASSIGN(const wire::FillRequest change, wire::decode_fill_json(request.body));
  HELIUM_ASSIGN(const wire::MembershipReply reply, timeline->acceptor().fill(change));
  return to_json(reply);
}

}  // namespace

void add_routes(http::Server& server, Safekeeper& safekeeper) {
  const auto route = [&](std::string_view method, std::string pattern, auto handle,
                         auth::Action action = auth::Action::kManage) {
    server.route(
        method, std::move(pattern),
        [&safekeeper, handle](const http::Request& request) {
          const Result<json> result = handle(safekeeper, request);
          return result ? respond(*result) : respond(result.error());
        },
        action);
  };
  route("GET", "/v1/timeline", list);
  route("POST", "/v1/tenant/timeline", create);
  route("GET", "/v1/tenant/:tenant_id/timeline/:timeline_id", show, auth::Action::kReadTimelineStatus);
  route("DELETE", "/v1/tenant/:tenant_id/timeline/:timeline_id", remove);
  route("POST", "/v1/tenant/:tenant_id/timeline/:timeline_id/catch_up", catch_up);
  route("POST", "/v1/tenant/:tenant_id/timeline/:timeline_id/upload_wal", upload_wal);
  route("POST", "/v1/tenant/:tenant_id/timeline/:timeline_id/repair", repair_wal);
  route("GET", "/v1/recovery_point", recovery_point);
  route("GET", "/v1/tenant/:tenant_id/timeline/:timeline_id/membership", membership, auth::Action::kReadTimelineStatus);
  route("POST", "/v1/tenant/:tenant_id/timeline/:timeline_id/membership/prepare", prepare);
  route("POST", "/v1/tenant/:tenant_id/timeline/:timeline_id/membership/accept", accept);
  route("POST", "/v1/tenant/:tenant_id/timeline/:timeline_id/membership/fill", fill);
}

}  // namespace helium::safekeeper
