// Handlers for the account and for API keys. A cluster appears as one user, in one organization and one region.
#include "control/api/views.h"

namespace helium::api {
namespace {

json user_response(Call& call) {
  const state::ControlConfig& limits = call.cluster.config.control;
  return {{"id", account_id(call)},
          {"login", call.key.name},
          {"name", call.key.name},
          {"last_name", ""},
          {"email", "admin@" + call.cluster.config.proxy.domain},
          {"image", ""},
          {"auth_accounts", json::array()},
          {"projects_limit", limits.projects_max},
          {"branches_limit", limits.branches_max},
          {"active_seconds_limit", 0},
          {"max_autoscaling_limit", 0},
          {"plan", "self_hosted"}};
}

json organization_response(Call&) {
  return {{"id", kOrganization},     {"name", "Helium"},         {"handle", "helium"},      {"plan", "self_hosted"},
          {"managed_by", "console"}, {"created_at", rfc3339(0)}, {"updated_at", rfc3339(0)}};
}

json regions_response(Call&) {
  const json region{
      {"region_id", kRegion}, {"name", "This cluster"}, {"default", true}, {"geo_lat", ""}, {"geo_long", ""}};
  return {{"regions", json::array({region})}};
}

json key_view(const Call& call, const control::ApiKey& key, const char* extra, json value) {
  json view{{"id", key.id},
            {"name", key.name},
            {"created_at", rfc3339(key.created_at)},
            {"created_by", account_id(call)},
            {"last_used_from_addr", key.used_from},
            {"read_only", key.is_read_only}};
  if (key.used_at != 0) view["last_used_at"] = rfc3339(key.used_at);
  if (key.expires_at != 0) view["expires_at"] = rfc3339(key.expires_at);
  if (!key.project.empty()) view["project_id"] = key.project;
  view[extra] = std::move(value);
  return view;
}

json list_keys(Call& call) {
  json views = json::array();
  for (const control::ApiKey& key : or_throw(control::list_api_keys(call.cluster)))
    views.push_back(key_view(call, key, "created_by", {{"id", account_id(call)}, {"name", "Helium"}, {"image", ""}}));
  return views;
}

json create_key(Call& call) {
  control::ApiKey key{.name = call.body["key_name"].required().text(), .is_read_only = call.body["read_only"].flag()};
  if (const Input project = call.body["project_id"]) {
    call.path["project"] = project.text();
    key.project = to_string(call.project().id);
  }
  // The new key must not expire later than the caller's key. Otherwise the holder of an expiring key could replace it
  // with one that lasts.
  key.expires_at = call.body["expires_at"].time(call.key.expires_at);
  if (call.key.expires_at != 0 && key.expires_at > call.key.expires_at)
    reject_request(control::kPermissionDenied,
                   fmt::format("this API key expires at {}, so it cannot create a key that expires later",
                               rfc3339(call.key.expires_at)));
  const std::string text = or_throw(control::create_api_key(call.cluster, key));
  control::log_key_event("created", key, fmt::format("key {}", call.key.id), call.request.peer);
  return key_view(call, key, "key", text);
}

json revoke_key(Call& call) {
  const control::ApiKey key = or_throw(control::revoke_api_key(call.cluster, call.path["key"]));
  control::log_key_event("revoked", key, fmt::format("key {}", call.key.id), call.request.peer);
  return key_view(call, key, "revoked", true);
}

}  // namespace

Routes account_routes() {
  return {
      {"GET", "auth",
       [](Call& call) { return json{{"account_id", account_id(call)}, {"auth_method", "api_key_user"}}; }},
      {"GET", "users/me", user_response},
      {"GET", "users/me/organizations",
       [](Call& call) { return json{{"organizations", json::array({organization_response(call)})}}; }},
      {"GET", "organizations/:organization", organization_response},
      {"GET", "regions", regions_response},
      {"GET", "api_keys", list_keys, nullptr, 200, Permission::kAllProjects},
      {"POST", "api_keys", create_key, nullptr, 200, Permission::kAllProjects},
      {"DELETE", "api_keys/:key", revoke_key, nullptr, 200, Permission::kAllProjects},
      {"GET", "organizations/:organization/api_keys", list_keys, nullptr, 200, Permission::kAllProjects},
      {"POST", "organizations/:organization/api_keys", create_key, nullptr, 200, Permission::kAllProjects},
      {"DELETE", "organizations/:organization/api_keys/:key", revoke_key, nullptr, 200, Permission::kAllProjects},
  };
}

}  // namespace helium::api
