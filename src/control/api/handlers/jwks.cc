// Handlers for the JWKS that a project trusts. Helium only stores the list, for an external service that verifies
// tokens before clients reach the databases. It never fetches the URLs.
#include <regex>

#include "control/api/handlers/protection.h"
#include "control/api/views.h"

namespace helium::api {
namespace {

// The kind of the control.db documents that each store one JWKS, as the JSON that the API returns for it.
constexpr const char* kJwksKind = "jwks";
constexpr size_t kJwksMax = 20;

std::string read_short_text(const Input& input) {
  std::string text = input.required().text();
  if (text.empty() || text.size() > 1024) input.reject("must be 1 to 1024 bytes long");
  return text;
}

// Validates only the URL's syntax. Only the service that fetches it knows what the host name resolves to.
std::string read_jwks_url(const Input& input) {
  static const std::regex kUrlWithHostName(
      R"(https://([a-z0-9-]+\.)+(?!localhost\b)[a-z][a-z0-9-]*(:\d{1,5})?(/[!-~]*)?)");
  std::string url = read_short_text(input);
  if (!std::regex_match(url, kUrlWithHostName))
    input.reject("must be an https:// URL with a host name, not an IP address or localhost");
  return url;
}

// Derives the id of a new JWKS from the operation that adds it. The id includes the creation time, because an operation
// id can recur after the old operation has been removed.
std::string jwks_id(const control::Operation& operation) {
  return control::uuid_from_seed(fmt::format("{} {}", operation.id, operation.created_at));
}

json load_jwks(Call& call, const std::string& id) {
  const Result<state::Document> found = call.cluster.state().find(kJwksKind, id);
  if (!found && found.error().code != ErrorCode::kNotFound) throw found.error();
  if (!found || found->owner != to_string(call.project().id))
    reject_request(control::kObjectNotFound, "JWKS not found");
  return json::parse(found->body);
}

// Requires an owner key if the JWKS applies to a protected branch. A JWKS without a branch applies to all branches.
void check_jwks_permissions(Call& call, const json& view) {
  for (const state::TimelineConfig& each : call.project().timelines) {
    if (view.value("branch_id", each.branch.id) == each.branch.id) require_owner_if_protected(call, each);
  }
}

json list_jwks(Call& call) {
  json views = json::array();
  for (const state::Document& each : or_throw(call.cluster.state().list(kJwksKind, to_string(call.project().id))))
    views.push_back(json::parse(each.body));
  return {{"jwks", views}};
}

void add_jwks(Call& call) {
  call.body["role_names"].reject_if_set();
  call.submit([&](control::Operation& operation, state::Instant now) {
    if (list_jwks(call)["jwks"].size() >= kJwksMax)
      reject_request(control::kNotAllowed, fmt::format("the project has reached its limit of {} JWKS", kJwksMax),
                     "Delete one first.");
    json view{{"id", jwks_id(operation)},
              {"project_id", to_string(operation.tenant)},
              {"jwks_url", read_jwks_url(call.body["jwks_url"])},
              {"provider_name", read_short_text(call.body["provider_name"])},
              {"created_at", rfc3339(now.at)},
              {"updated_at", rfc3339(now.at)}};
    if (const Input branch = call.body["branch_id"]) view["branch_id"] = call.branch(branch.text()).branch.id;
    if (const Input audience = call.body["jwt_audience"]) view["jwt_audience"] = read_short_text(audience);
    check_jwks_permissions(call, view);
    call.cluster.stage({kJwksKind, jwks_id(operation), to_string(operation.tenant), control::json_text(view)});
  });
}

json added_jwks_response(Call& call) { return with_operation(call, "jwks", load_jwks(call, jwks_id(call.operation))); }

json delete_jwks(Call& call) {
  json view = load_jwks(call, call.path["jwks"]);
  check_jwks_permissions(call, view);
  or_throw(call.cluster.state().put({{kJwksKind, call.path["jwks"]}}));
  return view;
}

}  // namespace

Routes jwks_routes() {
  return {
      {"GET", "P/jwks", list_jwks},
      {"POST", "P/jwks", added_jwks_response, add_jwks, 201},
      {"DELETE", "P/jwks/:jwks", delete_jwks},
  };
}

}  // namespace helium::api
