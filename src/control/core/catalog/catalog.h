// The roles and databases of a timeline, as the API shows them. PostgreSQL's own catalog is authoritative. This copy
// holds what was last observed, for use while the endpoint is suspended, and the passwords that the API generated.
//
// While a timeline has `awaits_catalog` set, this copy is authoritative instead. It is applied to the timeline's first
// primary before the proxy admits any client. That happens once, and only for passwords that are known to be newer than
// the timeline's own (docs/decisions/0023-roles-and-superusers.md).
#pragma once

#include "common/state/endpoint.h"
#include "control/store/cluster.h"

namespace helium::control {

struct Role {
  bool can_login = true;
  std::string verifier;         // The newest known password verifier. Empty if there is no password.
  std::string sealed_password;  // The encrypted password for `verifier`. Empty if the API did not generate or store it.
  state::UnixMillis created_at = 0, updated_at = 0;
  uint32_t oid = 0;  // 0 if not yet observed.
  // The LSN at which `verifier` was first observed. 0 if not yet observed, or if the role never had one.
  uint64_t verifier_lsn = 0;
  bool is_set_by_sql = false;  // True if SQL has set or removed the password.
  // True if this verifier must be set in PostgreSQL when the timeline's first primary starts.
  bool is_pending = false;
  bool is_privileged = false;  // True if tokens could not use the role when it was last observed (pg/token_role.h).
  friend bool operator==(const Role&, const Role&) = default;
};

// How a database sorts and classifies text. Both fields are empty if the locale is unknown, or is not chosen.
struct DatabaseLocale {
  std::string provider;  // "libc", "icu" or "builtin"
  std::string name;      // For libc, it is LC_COLLATE.
  friend bool operator==(const DatabaseLocale&, const DatabaseLocale&) = default;
};

struct Database {
  std::string owner;
  state::UnixMillis created_at = 0;
  uint32_t oid = 0;
  DatabaseLocale locale;
  friend bool operator==(const Database&, const Database&) = default;
};

// What is known about the data of an outside server in a timeline's history (docs/decisions/0093-adoption.md).
struct Adoption {
  bool is_pending = false;     // The timeline's next primary must adopt the data.
  uint64_t end_lsn = 0;        // The states before this LSN are not adopted.
  bool is_cutover = false;     // The timeline replaces that server, so it keeps its passwords and jobs.
  bool needs_reindex = false;  // That server has other versions of the collations.
  bool is_needed_at(uint64_t lsn) const { return is_pending || lsn < end_lsn; }
  friend bool operator==(const Adoption&, const Adoption&) = default;
};

struct Catalog {
  std::map<std::string, Role> roles;
  std::map<std::string, Database> databases;
  // What must be done when the timeline's first primary starts: create all roles and databases, remove all passwords,
  // or set the pending passwords.
  bool creates = false, clears_passwords = false, sets_passwords = false;
  uint64_t cleared_lsn = 0;  // Before this LSN, the timeline has the passwords of a protected branch.
  uint64_t seen_lsn = 0;     // The LSN at which this state was first observed.
  // An id for the changes that the timeline's first primary must apply, so that its agent can recognize a retry.
  std::string first_start_id;
  // True if the first primary must also remove the parent's secrets for other servers. It implies `clears_passwords`.
  bool clears_secrets = false;
  uint64_t secrets_cleared_lsn = 0;  // Before this LSN, the timeline has those secrets.
  // True if the superusers are removed together with the secrets, because they could read them in earlier pages.
  bool forbids_superusers = false;
  bool is_restricted = false;  // True for the timelines of a restricted key's branch.
  Adoption adoption{};
  // True for the copies of a source. Their endpoints cannot connect to other servers, unless the operator allows it.
  bool blocks_connections = false;
  friend bool operator==(const Catalog&, const Catalog&) = default;
};

struct CatalogChange {
  std::string op, name;  // In the agent's format (docs/protocols/compute_spec.md).
  std::string new_name, owner;
  Role role;
  uint32_t oid = 0;  // The OID of the role or database. 0 for a new one.
  // The password verifier or database owner that this change replaces, as of the time it was requested.
  std::string replaces;
  std::string id;         // Lets the agent recognize a retry.
  DatabaseLocale locale;  // Only for a new database.
  bool puts_role() const { return op == "put_role" || op == "put_editor_role" || op == "put_token_role"; }
};
std::string encode_change(const CatalogChange& change);
Result<CatalogChange> decode_change(std::string_view text);

// Returns the stored catalog of the timeline, or an empty one if none is stored.
Result<Catalog> load_catalog(const state::Cluster& cluster, const TimelineId& timeline);

// Returns the stored catalog, updated from the timeline's primary if it is running, or else from the copy that the
// primary saved when it suspended. Does not wake the endpoint, store anything, or take the cluster lock.
Result<Catalog> observe_catalog(const state::Cluster& cluster, const TenantTimelineId& id);
// Like observe_catalog(), but does not query a running primary, so it may be called under the cluster lock.
Result<Catalog> last_known_catalog(const state::Cluster& cluster, const TenantTimelineId& id);
// Stores what observe_catalog() returns. Takes the cluster lock, and may reload the cluster.
Status store_current_catalog(state::Cluster& cluster, TenantTimelineId id);
// Stores what observe_catalog() returns for the timeline of a primary, so that a later restore knows of passwords that
// SQL has changed. Does nothing for other endpoints, or if the API knows of no role there. Takes the cluster's lock.
Status save_observed_catalog(state::Cluster& cluster, const Endpoint& endpoint);
// Returns true if a verifier has no verifier_lsn, because it has not been seen in PostgreSQL yet. Does no I/O.
bool has_unseen_verifier(const Catalog& catalog);
// Returns `known` updated with a response of the agent's /v1/catalog. Does no I/O. Errors: kCorrupt.
Result<Catalog> merge_catalog(Catalog known, const std::string& response, state::UnixMillis now);
// Decides which password a role has after its branch is reset or restored. Returns true if it keeps its current one
// (`in_use`), and false if it gets the one from the branch that is restored from (`source_role`). Does no I/O.
bool keeps_password(const Role& in_use, const Role& source_role);

// Adds the timeline's catalog to the next commit, and sets or clears `awaits_catalog`. The caller of this function and
// the next two must hold the cluster lock. Their changes are committed by the next Cluster::store().
void stage_catalog(state::Cluster& cluster, const TenantId& tenant, state::TimelineConfig& timeline,
                   const Catalog& catalog);
// Generates a password, sets the role's verifier and encrypted copy, and returns the password.
Result<std::string> assign_new_password(const state::Cluster& cluster, const state::TenantConfig& tenant,
                                        const std::string& name, Role& role);
// Says who will use a new timeline.
enum class TimelineUser {
  kSameAsAncestor,
  kRehearsal,      // It gets new passwords, as if its ancestor were protected.
  kRestrictedKey,  // It gets new passwords, and has no superusers.
};
// Derives the catalog of `child` from its ancestor's `catalog`, and adds it to the next commit. The child gets the
// ancestor's current passwords even if it branches from a past point, except that no password of a protected branch is
// valid on its child. If `child` will replace the timeline `replaced`, the passwords of that timeline stay valid where
// keeps_password() allows it. Call store_current_catalog() for that timeline before taking the cluster lock. A branch
// of a restricted key stays one as long as it has an expiry time. A child that gets new passwords also loses its
// ancestor's secrets, unless it is a snapshot, which is a backup, or `has_own_history` says that it is already in use,
// so that the secrets may be its own. It loses its superusers with them, unless it is a rehearsal or is protected
// itself. So only an admin's request may mark `child` as protected before the call.
Status inherit_catalog(state::Cluster& cluster, const state::TenantConfig& tenant, state::TimelineConfig& child,
                       Catalog catalog, std::optional<TimelineId> replaced = std::nullopt,
                       TimelineUser user = TimelineUser::kSameAsAncestor, bool has_own_history = false);

// Applies the timeline's pending catalog and then `change` to a running primary, and stores PostgreSQL's resulting
// catalog. Takes the cluster lock. Errors: kExists and kInvalid with PostgreSQL's message, and kUnavailable.
Status sync_catalog(state::Cluster& cluster, const Endpoint& primary,
                    const std::optional<CatalogChange>& change = std::nullopt);

// Returns the state of a new timeline that begins at the LSN `point` of an ancestor with the state `ancestor`.
// `replaces_ancestor` is true if a branch is restored from its own history.
Adoption inherit_adoption(Adoption ancestor, uint64_t point, bool replaces_ancestor);

}  // namespace helium::control
