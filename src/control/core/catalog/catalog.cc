#include "control/core/catalog/catalog.h"

#include "common/auth/random.h"
#include "common/auth/scram.h"
#include "common/base/text/fields.h"
#include "common/base/text/json.h"
#include "common/base/text/json_depth.h"
#include "common/http/client.h"
#include "common/state/work_lock.h"
#include "common/wire/proxy_link.h"
#include "control/core/catalog/password_encryption.h"
#include "control/core/computes/node_calls.h"
#include "control/store/documents.h"
#include "control/store/endpoint_records.h"
#include "control/store/history_timelines.h"
#include "node/endpoints/compute_messages.h"
#include "common/state/source_endpoints.h"

namespace helium::control {

HELIUM_FIELDS(Role, can_login, verifier, sealed_password, created_at, updated_at, oid, verifier_lsn, is_set_by_sql,
              is_pending, is_privileged)
HELIUM_REQUIRED_FIELDS(DatabaseLocale, provider, name)
HELIUM_FIELDS(Database, owner, created_at, oid, locale)
HELIUM_FIELDS(Adoption, is_pending, end_lsn, is_cutover, needs_reindex)
HELIUM_FIELDS(Catalog, roles, databases, creates, clears_passwords, sets_passwords, cleared_lsn, seen_lsn,
              first_start_id, clears_secrets, secrets_cleared_lsn, forbids_superusers, is_restricted, adoption,
              blocks_connections)
HELIUM_FIELDS(CatalogChange, op, name, new_name, owner, role, oid, replaces, id, locale)

namespace {

using nlohmann::json;

constexpr Timeout kCatalogReadTimeout = std::chrono::seconds(5), kCatalogChangeTimeout = std::chrono::seconds(60);

bool has_pending_changes(const Catalog& catalog) {
  return catalog.creates || catalog.clears_passwords || catalog.sets_passwords;
}

// Records the verifier that PostgreSQL has at `lsn`. If it differs from the known one, the API's password is no longer
// valid.
void record_verifier(Role& role, const std::string& verifier, Lsn lsn, state::UnixMillis now) {
  const bool is_changed = verifier != role.verifier;
  if (is_changed) {
    role.verifier = verifier;
    role.sealed_password.clear();
    role.is_set_by_sql = true;
    role.updated_at = now;
  }
  if (is_changed || role.is_pending || (role.verifier_lsn == 0 && !verifier.empty())) role.verifier_lsn = lsn.bytes();
  role.is_pending = false;
}

json change_json(const CatalogChange& change) {
  json item{{"op", change.op}};
  for (const auto& [field, text] : {std::pair("name", &change.name),
                                    {"new_name", &change.new_name},
                                    {"owner", &change.owner},
                                    {"locale_provider", &change.locale.provider},
                                    {"locale", &change.locale.name},
                                    {"verifier", &change.role.verifier}}) {
    if (!text->empty()) item[field] = *text;
  }
  if (!change.role.can_login) item["no_login"] = true;
  if (change.oid != 0) item["oid"] = change.oid;
  if (!change.id.empty() || change.op == "set_password") item["replaces"] = change.replaces;
  return item;
}

// Reads the roles and databases from the primary's agent, and returns them merged into `known`. If `request` is not
// null, the agent first applies the changes in it.
Result<Catalog> fetch_catalog(const state::Cluster& cluster, const Endpoint& primary, Catalog known,
                              const json& request = {}) {
  HELIUM_ASSIGN(
      const std::string response,
      http::expect_ok(request.is_null() ? call_agent(cluster, primary, "GET", "/v1/catalog", "", kCatalogReadTimeout)
                                        : call_agent(cluster, primary, "POST", "/v1/catalog", json_text(request),
                                                     kCatalogChangeTimeout)));
  return merge_catalog(std::move(known), response, state::unix_millis());
}

// Merges into `known` the list of roles and databases that the primary saved when it suspended. Ignores a list that is
// older than `known`, which happens if another primary has run since.
Catalog merge_saved_catalog(const state::Cluster& cluster, const Endpoint& primary, const Catalog& known) {
  const Result<node::ComputeReply> file =
      fetch_endpoint_file(cluster, primary, wire::kCatalogCopy, wire::kCatalogCopyBytes);
  const std::string header = to_string(primary.timeline) + "\n";
  if (!file || !file->data.starts_with(header)) return known;
  const std::string& copy = file->data;
  // Use the file's mtime as the time of the role changes in it. A restore keeps the newer of two passwords, so with the
  // current time these changes would wrongly override later ones on other branches.
  const state::UnixMillis now = state::unix_millis();
  const bool is_plausible = file->written_ms >= 1000 && file->written_ms / 1000 <= now / 1000;
  const state::UnixMillis written_at = is_plausible ? file->written_ms : now;
  const Result<Catalog> observed = merge_catalog(known, copy.substr(header.size()), written_at);
  return observed && observed->seen_lsn >= known.seen_lsn ? *observed : known;
}

json first_start_request(const Catalog& desired, const Catalog& existing) {
  json changes = json::array();
  // The passwords go first, because any other update of a role can copy its verifier to the WAL.
  if (desired.clears_passwords) changes.push_back(change_json({"clear_passwords"}));
  if (desired.clears_secrets && desired.forbids_superusers) changes.push_back(change_json({"remove_superusers"}));
  if (desired.clears_secrets) changes.push_back(change_json({"clear_secrets"}));
  for (const auto& [name, role] : desired.roles) {
    const auto existing_role = existing.roles.find(name);
    if (desired.creates && !role.verifier.empty()) {
      changes.push_back(change_json({.op = "put_role", .name = name, .role = role}));
    } else if (role.is_pending && existing_role != existing.roles.end()) {
      const std::string old_verifier = desired.clears_passwords ? "" : existing_role->second.verifier;
      if (old_verifier != role.verifier)
        changes.push_back(change_json(
            {.op = "set_password", .role = role, .oid = existing_role->second.oid, .replaces = old_verifier}));
    }
  }
  for (const auto& [name, database] : desired.databases) {
    if (desired.creates && name != "postgres")
      changes.push_back(
          change_json({.op = "put_database", .name = name, .owner = database.owner, .locale = database.locale}));
  }
  return {{"changes", changes}, {"id", desired.first_start_id}, {"is_first_start", true}};
}

// Stores `observed`, which is the stored catalog `known` updated from PostgreSQL. If the stored catalog has changed
// since `known` was loaded, it is overwritten only if `is_change` is set.
Status store_catalog(state::Cluster& cluster, const Endpoint& primary, const Catalog& known, const Catalog& observed,
                     bool is_change) {
  if (observed == known) return {};
  return cluster.update(primary.tenant, [&](state::ClusterConfig& config) -> Status {
    state::TimelineConfig* timeline = config.find_timeline({primary.tenant, primary.timeline});
    HELIUM_ASSIGN(const Catalog stored, load_catalog(cluster, primary.timeline));
    if (timeline != nullptr && (is_change || stored == known))
      stage_catalog(cluster, primary.tenant, *timeline, observed);
    return {};
  });
}

// Returns true for a protected or followed branch and its snapshots. Even a snapshot taken before the branch became
// protected has the branch's passwords.
bool holds_protected_data(const state::TenantConfig& tenant, const TimelineId& id) {
  const state::Branch& source = state::current_timeline_of(tenant, *tenant.find_timeline(id)).branch;
  const std::string& origin = source.is_snapshot() ? source.source_branch_id : source.id;
  return std::ranges::any_of(tenant.timelines, [&](const state::TimelineConfig& each) {
    return each.branch.id == origin && (each.branch.is_protected || each.branch.has_source);
  });
}

// On the child of a protected branch, roles with an API password and database owners get a new password. All other
// roles lose theirs.
Status replace_protected_password(const state::Cluster& cluster, const state::TenantConfig& tenant,
                                  const Catalog& catalog, const std::string& name, Role& role) {
  const auto is_owned_by_role = [&](const auto& each) { return each.second.owner == name; };
  if (!role.verifier.empty() && (!role.is_set_by_sql || std::ranges::any_of(catalog.databases, is_owned_by_role)))
    HELIUM_TRY(assign_new_password(cluster, tenant, name, role));
  else
    role.verifier.clear();
  return {};
}

// Returns the last known catalog of the timeline that a restore replaces. Also stages it for the next store(), because
// the timeline loses its endpoint and cannot be queried again.
Result<Catalog> observe_replaced(state::Cluster& cluster, const TenantTimelineId& id) {
  HELIUM_ASSIGN(const Catalog stored, load_catalog(cluster, id.timeline));
  HELIUM_ASSIGN(Catalog observed, last_known_catalog(cluster, id));
  state::TimelineConfig* timeline = cluster.config.find_timeline(id);
  if (timeline != nullptr && !stored.roles.empty() && observed != stored)
    stage_catalog(cluster, id.tenant, *timeline, observed);
  return observed;
}

}  // namespace

std::string encode_change(const CatalogChange& change) { return json_text(change); }
Result<CatalogChange> decode_change(std::string_view text) {
  return decode_document<CatalogChange>("role or database change", text);
}

Result<Catalog> load_catalog(const state::Cluster& cluster, const TimelineId& timeline) {
  return load_document<Catalog>(cluster, state::kCatalogKind, to_string(timeline));
}

Result<Catalog> merge_catalog(Catalog known, const std::string& response, state::UnixMillis now) {
  try {
    // Names use the encoding of the database in which they were created, so replace bytes that are not valid UTF-8.
    const std::string text = parse_json(json_text(response)).get<std::string>();
    if (is_too_complex(text)) return fail(ErrorCode::kCorrupt, "the list of roles and databases is malformed");
    const json in = parse_json(text);
    HELIUM_ASSIGN(const Lsn lsn, parse_lsn(in.at("lsn").get<std::string>()));
    Catalog observed{.cleared_lsn = known.clears_passwords ? lsn.bytes() : known.cleared_lsn,
                     .seen_lsn = known.seen_lsn,
                     .secrets_cleared_lsn = known.clears_secrets ? lsn.bytes() : known.secrets_cleared_lsn,
                     .forbids_superusers = known.forbids_superusers,
                     .is_restricted = known.is_restricted,
                     .adoption = known.adoption,
                     .blocks_connections = known.blocks_connections};
    if (std::exchange(observed.adoption.is_pending, false)) observed.adoption.end_lsn = lsn.bytes();
    for (const json& item : in.at("roles")) {
      const std::string name = item.at("name").get<std::string>();
      Role role = known.roles.contains(name) ? known.roles.at(name) : Role{.created_at = now, .updated_at = now};
      item.at("can_login").get_to(role.can_login);
      item.at("oid").get_to(role.oid);
      role.is_privileged = item.value("is_privileged", false);
      record_verifier(role, item.value("verifier", role.verifier), lsn, now);
      observed.roles.emplace(name, std::move(role));
    }
    for (const json& item : in.at("databases")) {
      const std::string name = item.at("name").get<std::string>();
      Database database = known.databases.contains(name) ? known.databases.at(name) : Database{.created_at = now};
      item.at("owner").get_to(database.owner);
      item.at("oid").get_to(database.oid);
      database.locale = {item.value("locale_provider", ""), item.value("locale", "")};
      observed.databases.emplace(name, std::move(database));
    }
    if (observed != known) observed.seen_lsn = lsn.bytes();
    return observed;
  } catch (const json::exception&) {  // Drop the exception's text, which may quote a verifier.
    return fail(ErrorCode::kCorrupt, "the endpoint's list of roles and databases is malformed");
  }
}

Result<Catalog> observe_catalog(const state::Cluster& cluster, const TenantTimelineId& id) {
  HELIUM_ASSIGN(const Catalog known, load_catalog(cluster, id.timeline));
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, id));
  const Endpoint* primary = primary_among(endpoints, id.timeline);
  if (primary == nullptr || has_pending_changes(known)) return known;
  if (compute_state(cluster, *primary) == ComputeState::kRunning) {
    if (Result<Catalog> observed = fetch_catalog(cluster, *primary, known)) return observed;
  }
  return merge_saved_catalog(cluster, *primary, known);
}

Result<Catalog> last_known_catalog(const state::Cluster& cluster, const TenantTimelineId& id) {
  HELIUM_ASSIGN(const Catalog known, load_catalog(cluster, id.timeline));
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, id));
  const Endpoint* primary = primary_among(endpoints, id.timeline);
  return primary == nullptr || has_pending_changes(known) ? known : merge_saved_catalog(cluster, *primary, known);
}

Status store_current_catalog(state::Cluster& cluster, TenantTimelineId id) {
  HELIUM_ASSIGN(const Catalog known, load_catalog(cluster, id.timeline));
  HELIUM_ASSIGN(const Catalog observed, observe_catalog(cluster, id));
  return store_catalog(cluster, {.tenant = id.tenant, .timeline = id.timeline}, known, observed, /*is_change=*/false);
}

Status save_observed_catalog(state::Cluster& cluster, const Endpoint& endpoint) {
  if (!endpoint.is_primary()) return {};
  HELIUM_ASSIGN(const Catalog known, load_catalog(cluster, endpoint.timeline));
  return known.roles.empty() ? Status() : store_current_catalog(cluster, {endpoint.tenant, endpoint.timeline});
}

bool has_unseen_verifier(const Catalog& catalog) {
  const auto is_unseen = [](const auto& each) {
    return !each.second.verifier.empty() && each.second.verifier_lsn == 0;
  };
  return !has_pending_changes(catalog) && std::ranges::any_of(catalog.roles, is_unseen);
}

bool keeps_password(const Role& in_use, const Role& source_role) {
  if (in_use.verifier.empty() && !in_use.is_set_by_sql) return false;  // The role never had a password.
  return !source_role.is_set_by_sql || source_role.updated_at <= in_use.updated_at;
}

void stage_catalog(state::Cluster& cluster, const TenantId& tenant, state::TimelineConfig& timeline,
                   const Catalog& catalog) {
  timeline.awaits_catalog = has_pending_changes(catalog);
  cluster.stage(
      {state::kCatalogKind, to_string(timeline.id), to_string(tenant), catalog == Catalog() ? "" : json_text(catalog)});
}

Result<std::string> assign_new_password(const state::Cluster& cluster, const state::TenantConfig& tenant,
                                        const std::string& name, Role& role) {
  std::string password = auth::random_password();
  role.verifier = auth::make_verifier(password);
  role.updated_at = state::unix_millis();
  role.verifier_lsn = 0;
  role.is_set_by_sql = false;
  HELIUM_ASSIGN(role.sealed_password,
                tenant.project.stores_passwords ? encrypt_password(cluster, tenant.id, name, password) : std::string());
  return password;
}

Status inherit_catalog(state::Cluster& cluster, const state::TenantConfig& tenant, state::TimelineConfig& child,
                       Catalog catalog, std::optional<TimelineId> replaced, TimelineUser user, bool has_own_history) {
  HELIUM_ASSIGN(const Catalog in_use, replaced ? observe_replaced(cluster, {tenant.id, *replaced}) : Catalog());
  // The holder of a restricted key knows the passwords of its branches.
  const bool is_copy_of_restricted =
      catalog.is_restricted && child.creation && child.ancestor_id &&
      state::current_timeline_of(tenant, *tenant.find_timeline(*child.ancestor_id)).branch.expires_at != 0;
  catalog.is_restricted = user == TimelineUser::kRestrictedKey ||
                          (in_use.is_restricted && tenant.find_timeline(*replaced)->branch.expires_at != 0);
  const bool is_untrusted_copy = catalog.is_restricted || user == TimelineUser::kRehearsal;
  const uint64_t point = child.creation ? child.creation->ancestor_lsn.bytes() : std::numeric_limits<uint64_t>::max();
  const state::TimelineConfig* const ancestor =
      child.ancestor_id ? &state::current_timeline_of(tenant, *tenant.find_timeline(*child.ancestor_id)) : nullptr;
  // A branch stays production when it is restored. A restored snapshot has a source_branch_id until it is finalized.
  const bool is_production = in_use.adoption.is_cutover && child.branch.source_branch_id.empty();
  catalog.adoption.is_cutover |= is_production;
  catalog.adoption = inherit_adoption(catalog.adoption, point, is_production);
  // A state that is not adopted is production's own past, even if a snapshot or another branch has preserved it.
  const bool repeats_cutover = is_production && catalog.adoption.is_pending;
  if (repeats_cutover) {
    catalog = {.adoption = catalog.adoption};
    catalog.roles = in_use.roles;
    catalog.databases = in_use.databases;
    catalog.seen_lsn = in_use.seen_lsn;
  }
  const bool is_copy_of_source =
      !repeats_cutover && (catalog.adoption.is_pending || (ancestor != nullptr && ancestor->branch.has_source));
  // A catalog that already blocks connections has none of the source's passwords.
  const bool is_copy_of_protected =
      is_untrusted_copy || is_copy_of_restricted || (is_copy_of_source && !catalog.blocks_connections) ||
      (!repeats_cutover && child.creation && holds_protected_data(tenant, child.ancestor_id.value()));
  catalog.blocks_connections |= is_copy_of_source;
  catalog.clears_passwords |= is_copy_of_source;
  catalog.sets_passwords |= catalog.adoption.is_pending;
  const bool is_past = repeats_cutover || (child.creation && !child.creation->exact);
  catalog.clears_passwords |= is_copy_of_protected || point < catalog.cleared_lsn;
  // A child of a state that still has the secrets must do what its ancestor's first primary does.
  catalog.clears_secrets |= point < catalog.secrets_cleared_lsn;
  if (is_untrusted_copy || ((is_copy_of_protected || is_copy_of_source) && !child.branch.is_snapshot())) {
    catalog.forbids_superusers = (catalog.clears_secrets && catalog.forbids_superusers) || catalog.is_restricted ||
                                 (user != TimelineUser::kRehearsal && !child.branch.is_protected);
    catalog.clears_secrets = true;
  }
  if (has_own_history) {
    catalog.clears_secrets = false;
    catalog.secrets_cleared_lsn = std::min(catalog.secrets_cleared_lsn, point);
  }
  for (auto& [name, role] : catalog.roles) {
    const Role inherited = role;
    if (const auto current = in_use.roles.find(name); current != in_use.roles.end()) {
      const Role& other = current->second;
      if (other.verifier != role.verifier &&
          (is_copy_of_protected ? !other.verifier.empty() : keeps_password(other, role))) {
        role = other;
        role.can_login = inherited.can_login;
        role.oid = inherited.oid;
      }
    }
    if (is_copy_of_protected && role.verifier == inherited.verifier)
      HELIUM_TRY(replace_protected_password(cluster, tenant, catalog, name, role));
    // Decide whether the child's first primary must set this role's password. An inherited password that was observed
    // at or before the branch point need not be set, because the child's data already has it or a newer one.
    role.is_pending = inherited.is_pending || role.verifier != inherited.verifier ||
                      (is_past && point < inherited.verifier_lsn) ||
                      (catalog.clears_passwords && !role.verifier.empty());
    role.verifier_lsn = std::min(inherited.verifier_lsn, point);
    catalog.sets_passwords |= role.is_pending;
  }
  catalog.seen_lsn = std::min(catalog.seen_lsn, point);
  catalog.first_start_id = has_pending_changes(catalog) ? hex(random_id_bytes()) : "";
  stage_catalog(cluster, tenant.id, child, catalog);
  return {};
}

Status sync_catalog(state::Cluster& cluster, const Endpoint& primary, const std::optional<CatalogChange>& change) {
  if (state::is_target_primary(primary)) return {};  // Its report would count as the end of the adoption.
  // The lock also excludes other processes, because a command and helium_control can wait for the same first start.
  const auto lock = state::WorkLock::acquire(cluster, "catalog " + to_string(primary.timeline), kCatalogChangeTimeout);
  if (!lock && lock.error().code == ErrorCode::kTimeout)
    return fail(ErrorCode::kTimeout, "timed out waiting for another change of the branch's roles or databases");
  if (!lock) return fail(lock.error());
  HELIUM_ASSIGN(Catalog known, load_catalog(cluster, primary.timeline));
  if (has_pending_changes(known) || !change) {
    HELIUM_ASSIGN(Catalog observed, fetch_catalog(cluster, primary, known));
    if (has_pending_changes(known)) {
      HELIUM_ASSIGN(observed, fetch_catalog(cluster, primary, known, first_start_request(known, observed)));
    }
    HELIUM_TRY(store_catalog(cluster, primary, known, observed, /*is_change=*/false));
    if (!change) return {};
    known = std::move(observed);
  }
  Catalog expected = known;
  if (change->puts_role()) expected.roles[change->name] = change->role;
  const json request{{"changes", json::array({change_json(*change)})}, {"id", change->id}};
  HELIUM_ASSIGN(Catalog observed, fetch_catalog(cluster, primary, std::move(expected), request));
  return store_catalog(cluster, primary, known, observed, /*is_change=*/true);
}

Adoption inherit_adoption(Adoption ancestor, uint64_t point, bool replaces_ancestor) {
  ancestor.is_pending = ancestor.is_needed_at(point);
  ancestor.is_cutover &= replaces_ancestor;
  return ancestor;
}

}  // namespace helium::control
