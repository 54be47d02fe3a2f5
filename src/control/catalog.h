// The roles and databases of a timeline, as the API shows them. PostgreSQL's own catalog is the truth; this is what was last seen
// of it, for the time asleep, and the passwords that the API gave.
//
// While a timeline `awaits_catalog` it is the other way round: its first primary is brought to this, before the proxy lets
// anybody in.
#pragma once

#include "control/endpoints.h"

namespace helium::control {

struct Role {
  bool can_login = true;
  std::string verifier, sealed_password;  // empty: not the API's, not stored
  UnixMillis created_at = 0, updated_at = 0;
  uint32_t oid = 0;  // 0: not seen yet
  friend bool operator==(const Role&, const Role&) = default;
};

struct Database {
  std::string owner;
  UnixMillis created_at = 0;
  uint32_t oid = 0;
  friend bool operator==(const Database&, const Database&) = default;
};

struct Catalog {
  std::map<std::string, Role> roles;
  std::map<std::string, Database> databases;
  // What the first start does: make them all; take all passwords away; give those roles that are there ours.
  bool creates = false, clears_passwords = false, sets_passwords = false;
  uint64_t cleared_lsn = 0;  // before it, the timeline has passwords of a protected branch
  friend bool operator==(const Catalog&, const Catalog&) = default;
};

struct CatalogChange {
  std::string op, name;  // as the agent takes them (docs/protocols/compute_spec.md)
  std::string new_name, owner;
  Role role;
  uint32_t oid = 0;  // of what is dropped
};
std::string encode_change(const CatalogChange& change);
Result<CatalogChange> decode_change(std::string_view text);

// Empty if nothing is known.
Result<Catalog> load_catalog(const Cluster& cluster, const TimelineId& timeline);

// Call these under the cluster's lock; they go with its next store().
void stage_catalog(Cluster& cluster, const TenantId& tenant, TimelineConfig& timeline, const Catalog& catalog);
Result<std::string> give_new_password(const Cluster& cluster, const TenantConfig& tenant, const std::string& name, Role& role);
// `catalog` is the ancestor's; `is_past`: passwords may have been others at the branch point. No password of a protected branch
// opens its child. Where `child` will take the place of another timeline, the passwords of that one go on working.
Status inherit_catalog(Cluster& cluster, const TenantConfig& tenant, TimelineConfig& child, Catalog catalog, bool is_past,
                       std::optional<TimelineId> replaced = std::nullopt);

// With a primary that runs: does what its timeline awaits, then the change, and notes what PostgreSQL has. Takes the cluster's
// lock. Errors: kExists and kInvalid with PostgreSQL's words; kUnavailable.
Status sync_catalog(Cluster& cluster, const Endpoint& primary, const std::optional<CatalogChange>& change = std::nullopt);

}  // namespace helium::control
