// Manages API keys. control.db stores only their SHA-256, which is sufficient for keys of 192 random bits. The secret
// itself is shown once.
#pragma once

#include "control/store/cluster.h"

namespace helium::control {

// The document of this kind lists the ids of the branches that a restricted key has created. Its id is the key's.
inline constexpr const char* kKeyBranchesKind = "api_key_branches";

struct ApiKey {
  int64_t id = 0;
  std::string name;
  bool is_read_only = false;  // A read-only key cannot change anything or read passwords.
  std::string project;        // The only project that the key can access. Empty for all projects.
  state::UnixMillis created_at = 0, used_at = 0;
  std::string used_from;
  state::UnixMillis expires_at = 0;  // 0 if the key never expires.
  // Exactly one of these three is set. A key without any has no rights.
  bool belongs_to_cluster = false;  // The key has the operator's rights.
  std::string user{};               // The id of the user whose roles a personal key has.
  std::string organization{};       // The id of the only organization that the key can access, as an admin.
  // For a restricted key, the id of the branch from which it may create its own branches. Such a key has a `project`.
  std::string branches_of{};
  // The key ends with the key that has created it, and an organization's key also with its creator's role of an admin.
  int64_t source_key = 0;
  std::string source_user{};
  bool runs_server_commands = false;  // Only a command can create such a key. See Permission::kServerCommand.
  bool is_metrics_only = false;       // The key can scrape metrics, and the API refuses it. Its use is not recorded.

  bool is_restricted() const { return !branches_of.empty(); }
  bool has_expired(state::UnixMillis now) const { return expires_at != 0 && now >= expires_at; }
};

// Creates a key and returns its secret. Sets the id and the creation time in `key`.
Result<std::string> create_api_key(const state::Cluster& cluster, ApiKey& key);
// Looks up a key by its secret, and records its use at most once a minute. Returns kNotFound if the secret matches no
// key. An expired key is returned, and the caller must reject it.
Result<ApiKey> authenticate(const state::Cluster& cluster, std::string_view secret, const std::string& address);
// Returns all keys that are not revoked, including expired ones.
Result<std::vector<ApiKey>> list_api_keys(const state::Cluster& cluster);
// Revokes the key with this decimal id and the keys that come from it, and returns it. Errors: kObjectNotFound.
Result<ApiKey> revoke_api_key(const state::Cluster& cluster, const std::string& id);
// Lets the branches of revoked restricted keys expire now, because their holders know the passwords. It takes the
// cluster lock if there are any.
Status expire_branches_of_revoked_keys(state::Cluster& cluster);

// Writes the audit line for a key that was "created" or "revoked". `actor` names the key or the user who did it.
void log_key_event(std::string_view event, const ApiKey& key, const std::string& actor, const std::string& address);

}  // namespace helium::control
