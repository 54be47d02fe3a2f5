// Sends one blocking request to a pageserver's management API (docs/reference/pageserver-api.md) and returns the raw
// JSON response.

#pragma once

#include <nlohmann/json.hpp>

#include "control/clients/storage_api.h"

namespace helium::clients {

inline constexpr Timeout kCreateTimeout = std::chrono::seconds(120);  // The request may have to run initdb.
inline constexpr Timeout kBulkTimeout = std::chrono::hours(6);  // For requests that read all WAL or upload all layers.

// Sends the request to the pageserver of the tenant that `path` names, or to any responding pageserver if the tenant is
// unknown. Returns the pageserver's own error, or kUnavailable or kTimeout with advice on what to do.
Result<nlohmann::json> call_pageserver(const state::ClusterConfig& config, std::string_view method,
                                       const std::string& path, const nlohmann::json& body = nullptr,
                                       Timeout timeout = kCreateTimeout);
Result<nlohmann::json> call_pageserver(const state::ClusterConfig& config, uint64_t pageserver_id,
                                       std::string_view method, const std::string& path,
                                       const nlohmann::json& body = nullptr, Timeout timeout = kCreateTimeout);
// Returns `error` with the sentence `hint` appended to the hint that it already has.
inline Error add_hint(Error error, std::string_view hint) {
  error.hint += (error.hint.empty() ? "" : " ") + std::string(hint);
  return error;
}

// Returns the LSN in a field of a response, or kInvalid if the field is missing or malformed.
Result<Lsn> lsn_field(const nlohmann::json& object, const char* name);
uint64_t number_field(const nlohmann::json& object, const char* name);  // Returns 0 if the field is missing.

inline std::string tenant_path(const TenantId& id) { return "/v1/tenant/" + to_string(id); }
inline std::string timeline_path(const TenantTimelineId& id) {
  return tenant_path(id.tenant) + "/timeline/" + to_string(id.timeline);
}

// Like get_from_safekeeper(), but returns the parsed response.
Result<nlohmann::json> get_json_from_safekeeper(const state::ClusterConfig& config, uint64_t safekeeper_id,
                                                const std::string& path);

}  // namespace helium::clients
