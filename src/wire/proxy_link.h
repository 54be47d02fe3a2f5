// What a proxy and an endpoint's agent say to each other, and the copy of roles that the agent leaves for the time asleep.
//
// Lines of words: docs/protocols/proxy.md. Pure; bytes are untrusted. Errors: kCorrupt.

#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "base/result.h"

namespace helium::wire {

// In an endpoint's folder; the agent's socket lies beside PostgreSQL's.
inline constexpr const char* kSocketFolder = "sock";
inline constexpr const char* kAgentSocket = "agent.sock";
inline constexpr const char* kRolesCopy = "roles";
// The response of GET /v1/catalog when a primary fell asleep, after a line with the timeline's id.
inline constexpr const char* kCatalogCopy = "catalog";
inline constexpr size_t kCatalogCopyBytes = 9 << 20;
inline constexpr size_t kCatalogEntries = 5000;  // so many roles, and so many databases, are listed: the oldest
inline std::string postgres_socket(uint16_t port) { return ".s.PGSQL." + std::to_string(port); }

inline constexpr size_t kLinkLineBytes = 1024;
inline constexpr size_t kRolesCopyBytes = 1 << 20;
inline constexpr size_t kSqlNameBytes = 63;

// Helium's own: neither the API nor the proxy gives them to anybody.
inline bool is_reserved_role(std::string_view name) { return name == "cloud_admin" || name.starts_with("helium_"); }
// Names travel as hex digits, for they may hold any byte.
std::string hex_name(std::string_view name);

// From the agent.
struct LinkOpen {  // PostgreSQL takes clients; a quiesce, if there was one, is off
  uint16_t port = 0;
  std::string timeline;
};
struct LinkQuiesce {
  uint64_t epoch = 0;
};
struct LinkRole {  // the answer to the oldest open LinkAsk
  std::string name;
  uint32_t oid = 0;  // 0: nobody can log in by SCRAM under this name
  uint64_t valid_until = 0;  // seconds since 1970
  std::string verifier = "-";
  bool is_superuser = false;  // or a member of one, directly or not
  bool is_from_copy = false;  // not sent: the proxy read it in the copy of roles, so it may be out of date
};
struct LinkFailed {};  // in its place: pg_authid cannot be read now

// From a proxy.
struct LinkAsk {
  std::string name;
};
struct LinkVote {
  uint64_t epoch = 0;
  bool agrees = false;
};

using LinkMessage = std::variant<LinkOpen, LinkQuiesce, LinkRole, LinkFailed, LinkAsk, LinkVote>;

std::string encode_link_message(const LinkMessage& message);
// Takes the first line off `received`; nothing while it is incomplete.
Result<std::optional<LinkMessage>> take_link_message(std::string& received);

std::string encode_roles_copy(std::string_view timeline, const std::vector<LinkRole>& roles);
// Nothing if the copy is not whole, or is of another version or timeline.
std::optional<LinkRole> find_in_roles_copy(std::string_view copy, std::string_view timeline, const std::string& name);

}  // namespace helium::wire
