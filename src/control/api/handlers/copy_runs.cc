#include "control/api/handlers/copy_runs.h"

namespace helium::api {

void stage_catalog_of_copy(Call& call, const control::Catalog& source, const control::Catalog& in_use) {
  control::Catalog catalog{.roles = source.roles, .databases = source.databases, .sets_passwords = true};
  catalog.blocks_connections = source.blocks_connections || source.adoption.is_pending;
  // The copy has the roles of an adopted source, although none of its own states needs an adoption.
  if (source.adoption.is_needed_at(0)) catalog.adoption.end_lsn = 1;
  catalog.clears_passwords = catalog.clears_secrets = true;  // The copied schema has the options of foreign servers.
  for (auto& [name, role] : catalog.roles) {
    const std::string& owner = name;
    const bool owns_database =
        std::ranges::any_of(catalog.databases, [&](const auto& each) { return each.second.owner == owner; });
    if (in_use.roles.contains(name)) {
      role = in_use.roles.at(name);
    } else {
      const bool gets_password = !role.verifier.empty() && (!role.is_set_by_sql || owns_database);
      role = {.can_login = role.can_login, .created_at = state::unix_millis(), .updated_at = state::unix_millis()};
      if (gets_password) or_throw(control::assign_new_password(call.cluster, call.project(), name, role));
    }
    role.oid = 0;
    role.verifier_lsn = 0;
    role.is_pending = !role.verifier.empty();
  }
  for (auto& [name, database] : catalog.databases) database.oid = 0;
  catalog.first_start_id = hex(random_id_bytes());
  control::stage_catalog(call.cluster, call.project().id, call.project().timelines.back(), catalog);
}

void stage_run(Call& call, const control::Operation& operation, control::CopyRecord record,
               const std::vector<control::MaskingRule>& rules) {
  or_throw(control::stage_copy_cleanup(call.cluster, call.project()));
  record.operation_id = operation.id;
  record.started_by = call.key.name;
  record.outcome = record.error = "";
  record.is_cancel_requested = false;
  record.started_at = record.updated_at = operation.created_at;
  control::stage_copy(call.cluster, operation.tenant, record);
  control::stage_masking_rules(call.cluster, operation.tenant, operation.id, rules);
}

}  // namespace helium::api
