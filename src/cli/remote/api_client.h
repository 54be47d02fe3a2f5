// ApiClient sends requests to the public API, either of the cluster on this machine or of a context's server. Commands
// that use it therefore behave the same in both cases. The functions block. Not thread safe.
#pragma once

#include <nlohmann/json.hpp>
#include <optional>
#include <string>

#include "cli/remote/contexts.h"
#include "common/http/client.h"
#include "common/http/remote_client.h"
#include "control/admin/commands.h"

namespace helium::cli {

using nlohmann::json;

enum class IfStopped { kStart, kFail };

// The cluster on this machine. The program sets these to functions of offline/ before it runs a command.
inline struct LocalCluster {
  Result<http::Response> (*send)(std::string_view method, const std::string& target, const std::string& body,
                                 IfStopped if_stopped) = nullptr;
  std::string (*default_project)() = nullptr;
  Status (*start_endpoint_with_timing)(const std::string& name, bool takes_over, control::CacheStartOptions) = nullptr;
  Status (*start_unless_running)() = nullptr;
} local_cluster;

class ApiClient {
 public:
  // `name` is that of a stored context, or kLocalContext.
  static Result<ApiClient> for_context(const std::string& name);
  static Result<ApiClient> for_server(const Context& context);

  // Returns the JSON of a successful response, which is null if it has no body. `path` is relative to /api/v2. A
  // request that is refused with 423 or 429 is repeated for up to a minute. Errors have the server's message.
  Result<nlohmann::json> request(const std::string& method, const std::string& path,
                                 const nlohmann::json& body = nullptr) const;
  Result<nlohmann::json> get(const std::string& path) const { return request("GET", path); }
  // Like request(), but also waits until the operations in the response have finished. Fails if one of them does.
  Result<nlohmann::json> change(const std::string& method, const std::string& path,
                                const nlohmann::json& body = nullptr) const;

  // Returns the id of the context's default project or of the local cluster's default tenant, or an empty string.
  std::string default_project() const;
  bool is_remote() const { return remote_.has_value(); }

  // Like request(), with a path relative to /admin/v1.
  Result<nlohmann::json> post_admin(const std::string& path, const nlohmann::json& body) const;

  // What the next request does if this machine's helium_control is stopped. Later ones fail, so that a command which
  // polls does not undo `helium stop`.
  mutable IfStopped if_stopped = IfStopped::kStart;

 private:
  Result<http::Response> send(const std::string& method, const std::string& path, const std::string& body) const;
  Result<nlohmann::json> request_target(const std::string& method, const std::string& target,
                                        const nlohmann::json& body) const;
  Status wait_for(nlohmann::json& operation) const;

  std::optional<http::RemoteServer> remote_;  // Unset for the cluster on this machine.
  std::string base_path_ = "/api/v2";
  std::string default_project_;
};

// Returns a field as text. Returns an empty string if it is missing or null.
std::string field_text(const nlohmann::json& object, const std::string& field);

}  // namespace helium::cli
