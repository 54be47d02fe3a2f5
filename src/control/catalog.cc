#include "control/catalog.h"

#include "auth/random.h"
#include "auth/scram.h"
#include "control/documents.h"
#include "control/sealing.h"
#include "control/turn.h"
#include "http/client.h"

namespace helium::control {

NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(Role, can_login, verifier, sealed_password, created_at, updated_at, oid)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(Database, owner, created_at, oid)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(Catalog, roles, databases, creates, clears_passwords, sets_passwords, cleared_lsn)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(CatalogChange, op, name, new_name, owner, role, oid)

namespace {

using nlohmann::json;

constexpr Timeout kCatalogLook = std::chrono::seconds(5), kCatalogWork = std::chrono::seconds(60);

bool is_awaited(const Catalog& catalog) { return catalog.creates || catalog.clears_passwords || catalog.sets_passwords; }

// What PostgreSQL has after the changes, with what `known` adds to it.
Result<Catalog> ask_for_catalog(const Cluster& cluster, const Endpoint& primary, const std::vector<CatalogChange>& changes,
                                Catalog known) {
  json body;
  for (const CatalogChange& change : changes) {
    json& item = body["changes"].emplace_back(json{{"op", change.op}});
    for (const auto& [field, text] : {std::pair("name", &change.name), {"new_name", &change.new_name}, {"owner", &change.owner},
                                      {"verifier", &change.role.verifier}}) {
      if (!text->empty()) item[field] = *text;
    }
    if (!change.role.can_login) item["no_login"] = true;
    if (change.oid != 0) item["oid"] = change.oid;
    if (change.op == "put_role") known.roles[change.name] = change.role;
  }
  HELIUM_ASSIGN(
      const std::string answer,
      http::expect_ok(changes.empty() ? call_agent(cluster, primary, "GET", "/v1/catalog", "", kCatalogLook)
                                      : call_agent(cluster, primary, "POST", "/v1/catalog", json_text(body), kCatalogWork)));
  try {
    // A name has the bytes of the database in which it was given: what is no UTF-8 is replaced.
    const json in = json::parse(json::parse(json_text(answer)).get<std::string>());
    const UnixMillis now = unix_millis();
    HELIUM_ASSIGN(const Lsn lsn, parse_lsn(in.at("lsn").get<std::string>()));
    Catalog seen{.cleared_lsn = known.clears_passwords ? lsn.bytes() : known.cleared_lsn};
    for (const json& role : in.at("roles")) {
      const auto place = known.roles.emplace(role.at("name").get<std::string>(), Role{.created_at = now, .updated_at = now}).first;
      role.at("can_login").get_to(place->second.can_login);
      role.at("oid").get_to(place->second.oid);
      seen.roles.insert(*place);
    }
    for (const json& database : in.at("databases")) {
      const auto place = known.databases.emplace(database.at("name").get<std::string>(), Database{.created_at = now}).first;
      database.at("owner").get_to(place->second.owner);
      database.at("oid").get_to(place->second.oid);
      seen.databases.insert(*place);
    }
    return seen;
  } catch (const json::exception& error) {
    return fail(ErrorCode::kCorrupt, fmt::format("read the catalog of endpoint '{}': {}", primary.name, error.what()));
  }
}

std::vector<CatalogChange> awaited_changes(const Catalog& wanted, const Catalog& present) {
  std::vector<CatalogChange> changes;
  if (wanted.clears_passwords) changes.push_back({"clear_passwords"});
  for (const auto& [name, role] : wanted.creates ? wanted.roles : present.roles) {
    if (!role.verifier.empty()) changes.push_back({.op = "put_role", .name = name, .role = role});
  }
  for (const auto& [name, database] : wanted.databases) {
    if (wanted.creates) changes.push_back({.op = "put_database", .name = name, .owner = database.owner});
  }
  return changes;
}

}  // namespace

std::string encode_change(const CatalogChange& change) { return json_text(change); }
Result<CatalogChange> decode_change(std::string_view text) { return decode_document<CatalogChange>("a change of roles", text); }

Result<Catalog> load_catalog(const Cluster& cluster, const TimelineId& timeline) {
  return load_document<Catalog>(cluster, kCatalogKind, to_string(timeline));
}

void stage_catalog(Cluster& cluster, const TenantId& tenant, TimelineConfig& timeline, const Catalog& catalog) {
  timeline.awaits_catalog = is_awaited(catalog);
  cluster.stage({kCatalogKind, to_string(timeline.id), to_string(tenant), catalog == Catalog() ? "" : json_text(catalog)});
}

Result<std::string> give_new_password(const Cluster& cluster, const TenantConfig& tenant, const std::string& name, Role& role) {
  std::string password = auth::random_password();
  role.verifier = auth::make_verifier(password);
  role.updated_at = unix_millis();
  HELIUM_ASSIGN(role.sealed_password,
                tenant.project.stores_passwords ? seal_password(cluster, tenant.id, name, password) : std::string());
  return password;
}

Status inherit_catalog(Cluster& cluster, const TenantConfig& tenant, TimelineConfig& child, Catalog catalog, bool is_past,
                       std::optional<TimelineId> replaced) {
  const bool is_of_protected = child.creation && tenant.find_timeline(child.ancestor_id.value())->branch.is_protected;
  HELIUM_ASSIGN(Catalog in_use, replaced ? load_catalog(cluster, *replaced) : Catalog());
  catalog.clears_passwords |= is_of_protected || (child.creation && child.creation->ancestor_lsn.bytes() < catalog.cleared_lsn);
  for (auto& [name, role] : catalog.roles) {
    const std::string inherited = role.verifier;
    if (!in_use.roles[name].verifier.empty()) role = in_use.roles[name];
    if (role.verifier.empty()) continue;
    if (is_of_protected && role.verifier == inherited) HELIUM_TRY(give_new_password(cluster, tenant, name, role));
    catalog.sets_passwords |= is_past || role.verifier != inherited;
  }
  stage_catalog(cluster, tenant.id, child, catalog);
  return {};
}

Status sync_catalog(Cluster& cluster, const Endpoint& primary, const std::optional<CatalogChange>& change) {
  const Turn turn("catalog " + to_string(primary.timeline), kCatalogWork);
  if (!turn) return fail(ErrorCode::kTimeout, "another change of roles or databases does not end");
  HELIUM_ASSIGN(const Catalog known, load_catalog(cluster, primary.timeline));
  std::vector<CatalogChange> changes;
  if (is_awaited(known)) {
    HELIUM_ASSIGN(const Catalog present, ask_for_catalog(cluster, primary, {}, known));
    changes = awaited_changes(known, present);
  }
  if (change) changes.push_back(*change);
  HELIUM_ASSIGN(const Catalog seen, ask_for_catalog(cluster, primary, changes, known));
  if (seen == known) return {};
  return cluster.update([&](ClusterConfig& config) -> Status {
    TimelineConfig* timeline = config.find_timeline({primary.tenant, primary.timeline});
    HELIUM_ASSIGN(const Catalog stored, load_catalog(cluster, primary.timeline));
    if (timeline != nullptr && (change || stored == known)) stage_catalog(cluster, primary.tenant, *timeline, seen);
    return {};
  });
}

}  // namespace helium::control
