// API keys. control.db has their SHA-256, which is enough for 192 random bits; the text is shown once.
#pragma once

#include "cluster/cluster.h"

namespace helium::control {

struct ApiKey {
  int64_t id = 0;
  std::string name;
  bool is_read_only = false;  // changes nothing, and sees no password
  std::string project;        // the only one that it knows of; empty: all
  cluster::UnixMillis created_at = 0, used_at = 0;
  std::string used_from;
  cluster::UnixMillis expires_at = 0;  // 0: never

  bool has_expired(cluster::UnixMillis now) const { return expires_at != 0 && now >= expires_at; }
};

// Its text; `key` gets its id and its time.
Result<std::string> create_api_key(const cluster::Cluster& cluster, ApiKey& key);
// Notes its use, once a minute. kNotFound for any text that is no key. An expired key is returned: the caller refuses
// it.
Result<ApiKey> authenticate(const cluster::Cluster& cluster, std::string_view text, const std::string& address);
Result<std::vector<ApiKey>> list_api_keys(const cluster::Cluster& cluster);
Result<ApiKey> revoke_api_key(const cluster::Cluster& cluster, const std::string& id);

// Writes the audit line for a key that was "created" or "revoked". `by` names the key or the user who did it.
void log_key_event(std::string_view event, const ApiKey& key, const std::string& by, const std::string& from);

}  // namespace helium::control
