// The file in the cluster's directory that tells the supervisors of sandboxes the current addresses of the cluster.
// Only root can access it. docs/internals/sandbox.md describes its fields.

#pragma once

#include <cstdint>
#include <filesystem>
#include <set>
#include <string>

#include "common/io/durable_file.h"
#include "common/base/text/json.h"
#include "common/base/text/fields.h"

namespace helium::sandbox {

inline constexpr const char* kAddressesFile = "sandbox_addresses.json";

struct ClusterAddresses {
  std::set<std::string> storage;       // "HOST:PORT" of the WAL services and page services.
  std::set<std::string> storage_apis;  // "HOST:PORT" of their HTTP APIs.
  std::set<std::string> hosts;         // The names or addresses of the nodes.
  uint16_t proxy_port = 0;
};
HELIUM_REQUIRED_FIELDS(ClusterAddresses, storage, storage_apis, hosts, proxy_port)

// Errors: those of read_text_file(), and kCorrupt.
inline Result<ClusterAddresses> read_cluster_addresses(const std::filesystem::path& file) try {
  HELIUM_ASSIGN(const std::string text, read_text_file(file));
  return parse_json(text).get<ClusterAddresses>();
} catch (const nlohmann::json::exception& error) {
  return fail(ErrorCode::kCorrupt, "read '" + file.string() + "': " + error.what());
}

}  // namespace helium::sandbox
