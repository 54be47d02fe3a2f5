// The roles and databases of a timeline, as the API shows them. PostgreSQL's own catalog is the truth; this is what was last seen
// of it, for the time asleep, and the passwords that the API gave.
//
// While a timeline `awaits_catalog` it is the other way round: its first primary is brought to this, before the proxy lets
// anybody in. That happens once, and only for passwords that are known to be newer than the timeline's own
// (docs/decisions/0023-roles-and-superusers.md).
#pragma once

#include "control/endpoints.h"

namespace helium::control {

struct Role {
  bool can_login = true;
  std::string verifier;         // the newest that is known; empty: no password
  std::string sealed_password;  // of that verifier; empty: not the API's, or not stored
  UnixMillis created_at = 0, updated_at = 0;
  uint32_t oid = 0;            // 0: not seen yet
  uint64_t verifier_lsn = 0;   // where PostgreSQL was first seen to have it; 0: not seen, or the role never had one
  bool is_set_by_sql = false;  // SQL has set or removed the password
  bool is_pending = false;     // the first start gives the role this verifier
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
  // What the first start does: make them all; take all passwords away; set those that are pending.
  bool creates = false, clears_passwords = false, sets_passwords = false;
  uint64_t cleared_lsn = 0;  // before it, the timeline has passwords of a protected branch
  uint64_t seen_lsn = 0;     // where PostgreSQL was first seen to be like this
  std::string first_start_id;  // by it the agent recognizes a retry of the first start's changes
  friend bool operator==(const Catalog&, const Catalog&) = default;
};

struct CatalogChange {
  std::string op, name;  // as the agent takes them (docs/protocols/compute_spec.md)
  std::string new_name, owner;
  Role role;
  uint32_t oid = 0;      // of the role or database; 0 for a new one
  std::string replaces;  // the verifier or the owner that it had when the change was ordered
  std::string id;        // by it the agent recognizes a retry; empty in operations of an earlier release
};
std::string encode_change(const CatalogChange& change);
Result<CatalogChange> decode_change(std::string_view text);

// Empty if nothing is known.
Result<Catalog> load_catalog(const Cluster& cluster, const TimelineId& timeline);

// The stored catalog, brought up to date from the timeline's primary if that runs, or from the copy that it left when
// it fell asleep. Wakes nothing, stores nothing and takes no lock.
Result<Catalog> observe_catalog(const Cluster& cluster, const TenantTimelineId& id);
// Stores what observe_catalog() returns for the timeline of a primary, so that a later restore knows of passwords that
// SQL has changed. Does nothing for other endpoints, or if the API knows of no role there. Takes the cluster's lock.
Status remember_catalog(Cluster& cluster, const Endpoint& endpoint);
// Whether it is unknown since when PostgreSQL has one of the verifiers, as in a catalog of an earlier release. Pure.
bool has_unseen_verifier(const Catalog& catalog);
// `known` after a response of the agent's /v1/catalog. Pure. Errors: kCorrupt.
Result<Catalog> merge_catalog(Catalog known, const std::string& response, UnixMillis now);
// Whether a role of a branch that is reset or restored keeps the password `in_use`, or gets that of the source. Pure.
bool keeps_password(const Role& in_use, const Role& of_source);

// Call these under the cluster's lock; they go with its next store().
void stage_catalog(Cluster& cluster, const TenantId& tenant, TimelineConfig& timeline, const Catalog& catalog);
Result<std::string> give_new_password(const Cluster& cluster, const TenantConfig& tenant, const std::string& name, Role& role);
// `catalog` is the ancestor's. A child at an earlier point gets the passwords of today. No password of a protected
// branch opens its child. Where `child` will take the place of another timeline, the passwords of that one go on
// working, as far as keeps_password() says so.
Status inherit_catalog(Cluster& cluster, const TenantConfig& tenant, TimelineConfig& child, Catalog catalog,
                       std::optional<TimelineId> replaced = std::nullopt);

// With a primary that runs: does what its timeline awaits, then the change, and notes what PostgreSQL has. Takes the cluster's
// lock. Errors: kExists and kInvalid with PostgreSQL's words; kUnavailable.
Status sync_catalog(Cluster& cluster, const Endpoint& primary, const std::optional<CatalogChange>& change = std::nullopt);

}  // namespace helium::control
