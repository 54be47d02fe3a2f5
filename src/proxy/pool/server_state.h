// ServerState is what the pool knows about the session on one server connection. It also builds the SQL that prepares
// that session for another client. There is no I/O here.

#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_map>

#include "proxy/pool/statements.h"

namespace helium::proxy {

using Settings = std::map<std::string, std::string>;

// Parses the payload of ParameterStatus into a name and a value.
std::pair<std::string, std::string> parse_parameter_status(std::string_view payload);
// Returns true for the settings that PostgreSQL reports and that a client can set. They follow a pooled client.
bool follows_client(std::string_view setting);

struct ServerState {
  // Returns the SQL that removes the session state of `user` and then applies the settings `overrides`, and updates
  // this object as if it had succeeded. Returns an empty string if there is nothing to do. If the SQL fails, the
  // connection must be closed.
  //
  // The reset does not depend on what the pool has seen of the previous user, because a function can change a setting,
  // create a temporary table or take an advisory lock without any sign in the protocol.
  std::string hand_over(uint64_t new_user, const Settings& overrides);
  // Like hand_over(), but leaves the connection without a user.
  std::string clean();
  void record_setting(const std::string& name, const std::string& value);

  uint64_t user = 0;  // the client whose state the session may have, or 0
  Settings defaults;  // the reported settings at login
  Settings reported;  // their current values
  // The statements of `user` that are prepared on this connection, by StatementDefinition::server_name.
  std::unordered_map<std::string, std::shared_ptr<StatementShape>> statements;
  bool is_reusable = true;  // if false, the connection is closed when its client returns it
};

}  // namespace helium::proxy
