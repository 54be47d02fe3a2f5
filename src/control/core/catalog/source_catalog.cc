#include "control/core/catalog/source_catalog.h"

#include "common/wire/proxy_link.h"
#include "common/wire/source/adopted_roles.h"

namespace helium::control {
namespace {

// Each password takes milliseconds under the cluster lock, here and for each new branch.
constexpr size_t kOwnersWithPasswordMax = 100;

std::string adopted_role_name(const std::string& name) {
  return wire::is_reserved_role(name) ? (wire::kRenamedRolePrefix + name).substr(0, wire::kSqlNameBytes) : name;
}

std::set<std::string> database_owners(const Catalog& catalog) {
  std::set<std::string> owners;
  for (const auto& [name, database] : catalog.databases) owners.insert(database.owner);
  return owners;
}

}  // namespace

Catalog predict_adopted_catalog(const wire::SourceCatalog& source, const Catalog& known, state::UnixMillis now) {
  Catalog catalog{.adoption = {.is_pending = true}};
  for (const wire::SourceDatabase& each : source.databases) {
    if (catalog.databases.size() == wire::kCatalogEntries) break;
    if (each.name == "postgres" && source.databases.size() > 1) continue;  // The agent lists it by the same rule.
    const auto old = known.databases.find(each.name);
    catalog.databases[each.name] = {adopted_role_name(each.owner),
                                    old != known.databases.end() ? old->second.created_at : now, each.oid};
  }
  const std::set<std::string> owners = database_owners(catalog);
  for (const wire::SourceRole& each : source.roles) {
    if (catalog.roles.size() == wire::kCatalogEntries) break;
    const std::string name = adopted_role_name(each.name);
    Role& role = catalog.roles[name] =
        known.roles.contains(name) ? known.roles.at(name) : Role{.created_at = now, .updated_at = now};
    role.oid = each.oid == wire::kBootstrapSuperuserOid ? wire::kSuccessorOid : each.oid;
    role.can_login = each.can_login || role.oid == wire::kSuccessorOid || owners.contains(name);
  }
  return catalog;
}

Status stage_source_catalog(state::Cluster& cluster, const TenantId& tenant, state::TimelineConfig& timeline,
                            const wire::SourceCatalog& source, bool needs_reindex) {
  HELIUM_ASSIGN(const Catalog known, load_catalog(cluster, timeline.id));
  Catalog catalog = predict_adopted_catalog(source, known, state::unix_millis());
  catalog.adoption.needs_reindex = needs_reindex;
  const std::set<std::string> owners = database_owners(catalog);
  size_t owner_count = 0;
  for (auto& [name, role] : catalog.roles) {
    const bool needs_password =
        role.oid == wire::kSuccessorOid || (owners.contains(name) && ++owner_count <= kOwnersWithPasswordMax);
    if (needs_password && role.verifier.empty())
      HELIUM_TRY(assign_new_password(cluster, *cluster.config.find_tenant(tenant), name, role));
  }
  if (catalog == known) return {};
  timeline.branch.updated_at = state::unix_millis();  // The commit then publishes the route, which has the verifiers.
  stage_catalog(cluster, tenant, timeline, catalog);
  return {};
}

Status stage_cutover_catalog(state::Cluster& cluster, const TenantId& tenant, state::TimelineConfig& timeline,
                             Lsn end_lsn, wire::SourceMode mode) {
  HELIUM_ASSIGN(Catalog catalog, load_catalog(cluster, timeline.id));
  if (!catalog.adoption.is_pending) return fail(ErrorCode::kInvalid, "the branch does not follow a source");
  // The primary reports the passwords of the source, which stay valid. A logical copy has none, so its owner gets a new
  // one.
  for (auto& [name, role] : catalog.roles) {
    role.is_pending = mode == wire::SourceMode::kLogical && !role.verifier.empty();
    role.verifier = role.sealed_password = "";
    if (role.is_pending) HELIUM_TRY(assign_new_password(cluster, *cluster.config.find_tenant(tenant), name, role));
  }
  catalog.adoption.is_cutover = true;
  catalog.sets_passwords = true;  // The proxy then admits no client before the adoption is recorded.
  catalog.seen_lsn = end_lsn.bytes();
  catalog.first_start_id = hex(random_id_bytes());
  stage_catalog(cluster, tenant, timeline, catalog);
  return {};
}

}  // namespace helium::control
