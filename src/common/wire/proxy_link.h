// Codec for the messages between a proxy and an endpoint's agent (compute_ctl), and for the copy of the roles that the
// agent saves for the proxy while the endpoint is suspended.
//
// Each message is a line of words (docs/protocols/proxy.md). The functions are pure, treat their input as untrusted,
// and fail with kCorrupt.

#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "common/base/result.h"

namespace helium::wire {

// File names in an endpoint's directory. The agent's socket is in kSocketDir, next to PostgreSQL's socket.
inline constexpr const char* kSocketDir = "sock";
inline constexpr const char* kAgentSocket = "agent.sock";
inline constexpr const char* kRolesCopy = "roles";
// The file in which a primary saves its list of roles and databases when it is suspended. It holds a line with the
// timeline id, followed by the response of GET /v1/catalog.
inline constexpr const char* kCatalogCopy = "catalog";
inline constexpr size_t kCatalogCopyBytes = 9 << 20;
// The response of GET /v1/catalog lists at most this many roles and this many databases. If there are more, it lists
// the oldest.
inline constexpr size_t kCatalogEntries = 5000;
inline std::string postgres_socket(uint16_t port) { return ".s.PGSQL." + std::to_string(port); }

inline constexpr size_t kLinkLineBytes = 1024;
inline constexpr size_t kRolesCopyBytes = 1 << 20;
inline constexpr size_t kSqlNameBytes = 63;

// Returns whether Helium reserves the role name. Neither the API nor the proxy gives users access to such a role.
inline bool is_reserved_role(std::string_view name) { return name == "cloud_admin" || name.starts_with("helium_"); }
// Encodes a name as hex digits for transmission, because a name may contain any byte.
std::string hex_name(std::string_view name);

// Messages from the agent.
struct LinkOpen {  // PostgreSQL accepts clients. This cancels any attempt to suspend it (see quiesce.h).
  uint16_t port = 0;
  std::string timeline;
};
struct LinkQuiesce {
  uint64_t epoch = 0;
};
struct LinkRole {  // The response to the oldest pending LinkRoleRequest.
  std::string name;
  uint32_t oid = 0;          // 0 if no role with this name can log in with SCRAM.
  uint64_t valid_until = 0;  // When the password expires (rolvaliduntil), in seconds since 1970.
  std::string verifier = "-";
  bool is_superuser = false;  // Also true for a direct or indirect member of a superuser role.
  // True if the proxy read the role from the file kRolesCopy, so it may be out of date. This field is not transmitted.
  bool is_from_copy = false;
};
struct LinkFailed {};  // Sent instead of LinkRole if pg_authid cannot be read at the moment.

// Messages from a proxy.
struct LinkRoleRequest {
  std::string name;
};
struct LinkVote {
  uint64_t epoch = 0;
  bool agrees = false;
};

using LinkMessage = std::variant<LinkOpen, LinkQuiesce, LinkRole, LinkFailed, LinkRoleRequest, LinkVote>;

std::string encode_link_message(const LinkMessage& message);
// Removes the first line from `received` and parses it. Returns nullopt while the line is incomplete.
Result<std::optional<LinkMessage>> take_link_message(std::string& received);

std::string encode_roles_copy(std::string_view timeline, const std::vector<LinkRole>& roles);
// Looks up a role by its hex-encoded name in `copy`, the content of the file kRolesCopy. An unknown role is returned
// with oid 0. Returns nullopt if the file is incomplete or malformed, or has another format version or timeline.
std::optional<LinkRole> find_in_roles_copy(std::string_view copy, std::string_view timeline, const std::string& name);

}  // namespace helium::wire
