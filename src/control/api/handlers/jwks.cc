// Handlers for the JWKS that a project trusts. The proxy accepts tokens that are signed with their keys.
#include "control/api/handlers/jwks.h"

#include <fmt/format.h>
#include <regex>

#include "common/base/text/json.h"
#include "common/state/json_documents.h"
#include "control/api/access/authorize.h"
#include "control/api/access/derived_access.h"
#include "control/api/views.h"
#include "control/core/endpoints/routes.h"
#include "control/core/tokens/jwks_fetch.h"
#include "control/core/tokens/token_records.h"
#include "control/store/documents.h"

namespace helium::api {
namespace {

using control::kJwksKind;

constexpr size_t kJwksMax = 20;

std::string read_short_text(const Input& input) {
  std::string text = input.required().text();
  if (text.empty() || text.size() > 1024) input.reject("must be 1 to 1024 bytes long");
  return text;
}

// Validates only the URL's syntax. Its address is checked at each fetch.
std::string read_jwks_url(const Call& call, const Input& input) {
  static const std::regex kAnyUrl(R"(https?://[a-z0-9.-]+(:\d{1,5})?(/[!-~]*)?)");
  static const std::regex kUrlWithHostName(
      R"(https://([a-z0-9-]+\.)+(?!localhost\b)[a-z][a-z0-9-]*(:\d{1,5})?(/[!-~]*)?)");
  std::string url = read_short_text(input);
  if (!std::regex_match(url, call.cluster.config.control.jwks_networks.empty() ? kUrlWithHostName : kAnyUrl))
    input.reject("must be an https:// URL with a host name, not an IP address or localhost");
  return url;
}

// Derives the id of a new JWKS from the operation that adds it. The id includes the creation time, because an operation
// id can recur after the old operation has been removed.
std::string jwks_id(const control::Operation& operation) {
  return control::uuid_from_seed(fmt::format("{} {}", operation.id, operation.created_at));
}

json jwks_view(Call& call, const state::Document& document) {
  json view = parse_json(document.body);
  const auto fetched =
      or_throw(control::load_document<control::FetchedKeys>(call.cluster, control::kJwksKeysKind, document.id));
  if (!fetched.error.empty()) view["fetch_error"] = fetched.error;
  return view;
}

json load_jwks(Call& call, const std::string& id) {
  const Result<state::Document> found = call.cluster.state().find(kJwksKind, id);
  if (!found && found.error().code != ErrorCode::kNotFound) throw found.error();
  if (!found || found->owner != to_string(call.project().id)) reject_request(kObjectNotFound, "JWKS not found");
  return jwks_view(call, *found);
}

// Requires an owner key if the JWKS applies to a protected branch. A JWKS without a branch applies to all branches.
void check_jwks_permissions(Call& call, const json& view) {
  for (const state::TimelineConfig& each : call.project().timelines) {
    if (view.value("branch_id", each.branch.id) == each.branch.id)
      authorize(call, Permission::kChange, {.timeline = &each});
  }
}

json list_jwks(Call& call) {
  json views = json::array();
  for (const state::Document& each : or_throw(call.cluster.state().list(kJwksKind, to_string(call.project().id))))
    views.push_back(jwks_view(call, each));
  return {{"jwks", views}};
}

bool is_privileged_role(const control::Catalog& catalog, const std::string& name) {
  return catalog.roles.contains(name) && catalog.roles.at(name).is_privileged;
}

// Updates the stored catalogs in which one of `roles` is privileged, because SQL may have revoked the privileges since.
void refresh_privileged_roles(Call& call, const std::vector<std::string>& roles) {
  std::vector<TenantTimelineId> ids;
  for (const state::TimelineConfig& timeline : call.project().timelines) {
    if (!timeline.branch.is_listed()) continue;
    const control::Catalog catalog = or_throw(control::load_catalog(call.cluster, timeline.id));
    if (std::ranges::any_of(roles, [&](const std::string& each) { return is_privileged_role(catalog, each); }))
      ids.push_back({call.project().id, timeline.id});
  }
  for (const TenantTimelineId& id : ids) or_throw(control::store_current_catalog(call.cluster, id));
}

void add_jwks(Call& call) {
  std::vector<std::string> roles;
  for (const Input& role : call.body["role_names"].items(10)) roles.push_back(read_role_name(role.required()));
  if (roles.empty()) roles = {"authenticated", "anonymous"};
  refresh_privileged_roles(call, roles);
  call.submit([&](control::Operation& operation, state::Instant) {
    const Input branch = call.body["branch_id"];
    stage_jwks(call, operation, branch ? call.branch(branch.text()).branch.id : "", roles);
  });
}

json added_jwks_response(Call& call) {
  activate_jwks(call);
  return with_operation(call, "jwks", load_jwks(call, jwks_id(call.operation)));
}

json delete_jwks(Call& call) {
  json view = load_jwks(call, call.path["jwks"]);
  check_jwks_permissions(call, view);
  or_throw(control::change_token_records(call.cluster, TenantId(call.project().id), [&] {
    for (const char* kind : {kJwksKind, control::kJwksKeysKind}) call.cluster.stage({kind, call.path["jwks"]});
  }));
  return view;
}

}  // namespace

void stage_jwks(Call& call, const control::Operation& operation, const std::string& branch_id,
                const std::vector<std::string>& role_names) {
  if (list_jwks(call)["jwks"].size() >= kJwksMax)
    reject_request(kNotAllowed, fmt::format("the project has reached its limit of {} JWKS", kJwksMax),
                   "Delete one first.");
  const Input provider = call.body["provider_name"];
  json view{{"id", jwks_id(operation)},
            {"project_id", to_string(operation.tenant)},
            {"jwks_url", read_jwks_url(call, call.body["jwks_url"])},
            {"provider_name", provider || !call.path.contains("database") ? read_short_text(provider) : "external"},
            {"role_names", role_names},
            {"created_at", rfc3339(state::unix_millis())}};
  view["updated_at"] = view["created_at"];
  if (!branch_id.empty()) view["branch_id"] = branch_id;
  if (const Input audience = call.body["jwt_audience"]) view["jwt_audience"] = read_short_text(audience);
  check_jwks_permissions(call, view);
  for (const std::string& role : role_names) check_token_role(call, branch_id, role);
  const bool needs_admin = std::ranges::any_of(call.project().timelines, [&](const state::TimelineConfig& each) {
    return each.branch.is_protected && (branch_id.empty() || each.branch.id == branch_id);
  });
  state::Document document{kJwksKind, jwks_id(operation), to_string(operation.tenant), json_text(view)};
  if (const std::string source = grant_source(call, needs_admin ? people::Role::kAdmin : people::Role::kMember);
      !source.empty())
    document.labels.push_back(source);
  call.cluster.stage(std::move(document));
}

void activate_jwks(Call& call) {
  const Status fetched = control::refresh_jwks(call.cluster, jwks_id(call.operation));
  if (!fetched && fetched.error().code != ErrorCode::kNotFound) throw fetched.error();
  or_throw(control::change_token_records(call.cluster, call.operation.tenant, [] {}));
}

void check_token_role(Call& call, const std::string& branch_id, const std::string& role) {
  for (const state::TimelineConfig& timeline : call.project().timelines) {
    if (!timeline.branch.is_listed() || (!branch_id.empty() && timeline.branch.id != branch_id)) continue;
    const control::Catalog catalog = or_throw(control::load_catalog(call.cluster, timeline.id));
    for (const auto& [name, database] : catalog.databases) {
      if (database.owner == role)
        reject_request(kNotAllowed,
                       fmt::format("role '{}' owns the database '{}', so tokens cannot use it", role, name),
                       "Choose a role that owns nothing.");
    }
    if (is_privileged_role(catalog, role))
      reject_request(kNotAllowed,
                     fmt::format("role '{}' is a member of helium_owner or has similar privileges on branch '{}', so "
                                 "tokens cannot use it",
                                 role, timeline.branch_name),
                     "Name a role that does not exist yet. The API then creates it without privileges.");
  }
}

Routes jwks_routes() {
  using enum Permission;
  return {
      {"GET", "P/jwks", kRead, list_jwks},
      {"POST", "P/jwks", kChange, added_jwks_response, add_jwks, 201},
      {"DELETE", "P/jwks/:jwks", kChange, delete_jwks},
  };
}

}  // namespace helium::api
