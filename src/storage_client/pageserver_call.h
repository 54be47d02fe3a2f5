// One request to a pageserver's management API (docs/pageserver_api.md), for commands that pass its answers on. Blocking.

#pragma once

#include <nlohmann/json.hpp>

#include "storage_client/storage_api.h"

namespace helium::storage_client {

inline constexpr Timeout kCreateTimeout = std::chrono::seconds(120);  // an initdb may run behind it
inline constexpr Timeout kBulkTimeout = std::chrono::hours(6);        // all WAL is read, or all layers are uploaded

// To the one that has the tenant which `path` begins with; of a tenant that we do not know, to any that answers.
// Errors: the pageserver's own; kUnavailable and kTimeout say what to do.
Result<nlohmann::json> call_pageserver(const ClusterConfig& config, std::string_view method, const std::string& path,
                                       const nlohmann::json& body = nullptr, Timeout timeout = kCreateTimeout);
Result<nlohmann::json> call_pageserver(const ClusterConfig& config, uint64_t pageserver_id, std::string_view method,
                                       const std::string& path, const nlohmann::json& body = nullptr,
                                       Timeout timeout = kCreateTimeout);
Result<Lsn> lsn_field(const nlohmann::json& object, const char* name);
uint64_t number_field(const nlohmann::json& object, const char* name);  // 0 if there is none

inline std::string tenant_path(const TenantId& id) { return "/v1/tenant/" + to_string(id); }
inline std::string timeline_path(const TenantTimelineId& id) {
  return tenant_path(id.tenant) + "/timeline/" + to_string(id.timeline);
}

}  // namespace helium::storage_client
