// Handlers for the settings of single sign-on.
#include "control/api/call.h"
#include "control/features/people/sessions.h"
#include "control/features/people/sso.h"

namespace helium::api {
namespace {

json show_sso_settings(Call& call) {
  const people::SsoSettings settings = or_throw(people::load_sso_settings(call.cluster));
  const std::string& origin = call.caller.console_origin;
  json view{{"issuer", settings.issuer},
            {"client_id", settings.client_id},
            {"has_client_secret", !settings.client_secret.empty()},
            {"label", settings.label},
            {"scopes", settings.scopes},
            {"groups_claim", settings.groups_claim},
            {"mappings", json::array()},
            {"redirect_uri",
             settings.client(origin.empty() ? people::console_url(call.cluster.config) : origin).redirect_uri}};
  for (const people::GroupMapping& each : settings.mappings)
    view["mappings"].push_back({{"group", each.group}, {"org_id", each.organization}, {"role", each.role}});
  return view;
}

json put_sso_settings(Call& call) {
  people::SsoSettings settings{.issuer = call.body["issuer"].required().text(),
                               .client_id = call.body["client_id"].required().text()};
  // The stored secret is never sent to another provider.
  const people::SsoSettings old = people::load_sso_settings(call.cluster).value_or(people::SsoSettings());
  settings.client_secret = call.body["client_secret"].text(old.issuer == settings.issuer ? old.client_secret : "");
  settings.label = call.body["label"].text(settings.label);
  settings.scopes = call.body["scopes"].text(settings.scopes);
  settings.groups_claim = call.body["groups_claim"].text(settings.groups_claim);
  call.audit_details["issuer"] = settings.issuer;
  for (const Input& each : call.body["mappings"].items(100)) {
    const people::GroupMapping& mapping = settings.mappings.emplace_back(people::GroupMapping{
        each["group"].required().text(),
        or_throw(people::find_organization(call.cluster, each["org_id"].text(people::kDefaultOrganization))).id,
        or_throw(people::parse_role(each["role"].required().text()))});
    call.audit_details[fmt::format("group {} in {}", mapping.group, mapping.organization)] =
        people::role_name(mapping.role);
  }
  if (const Result<json> provider = people::discover_provider(settings.issuer); !provider)
    reject_request(kInvalidRequest, "could not use the identity provider: " + provider.error().detail);
  or_throw(people::store_sso_settings(call.cluster, settings));
  return show_sso_settings(call);
}

json disable_sso(Call& call) {
  or_throw(people::store_sso_settings(call.cluster, {}));
  return nullptr;
}

}  // namespace

Routes sso_routes() {
  using enum Permission;
  return {
      {"GET", "sso", kOperator, show_sso_settings},
      {"PUT", "sso", kOperator, put_sso_settings},
      {"DELETE", "sso", kOperator, disable_sso, nullptr, 204},
  };
}

}  // namespace helium::api
