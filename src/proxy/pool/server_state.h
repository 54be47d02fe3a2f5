// ServerState is what the pool knows about the session on one server connection. It also builds the SQL that prepares
// that session for another client. There is no I/O here.

#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>

#include "proxy/pool/statements.h"

namespace helium::proxy {

using Settings = std::map<std::string, std::string>;

// Parses the payload of ParameterStatus into a name and a value.
std::pair<std::string, std::string> parse_parameter_status(std::string_view payload);

// The startup parameter that makes a backend report its session state, and the name of the ParameterStatus messages
// with which it does so (compute/vfs/preload/postgres/session_report.cc).
inline constexpr std::string_view kPooledParameter = "helium.pooled", kSessionReportName = "helium.session";

struct SessionReport {
  // These refer to the state that cannot move to another backend, such as advisory locks and temporary tables.
  bool may_have_added_state = false, may_have_removed_state = false;
  // All settings that the session has changed, in the database's encoding. Unset if the session cannot
  // move at all, because they are too large or it has state that no reset removes.
  std::optional<Settings> settings;
  bool has_lasting_state = false;  // If so, the backend must not pass to another client.
};
// Parses the value of such a message. A malformed list of settings counts as too large.
SessionReport parse_session_report(std::string_view value);

struct ServerState {
  // Returns the SQL that removes the session state of `user` and then applies the settings `overrides`, and updates
  // this object as if it had succeeded. Returns an empty string if there is nothing to do. If the SQL fails, the
  // connection must be closed.
  //
  // Only prepared statements, plans and the seed of random() can remain, unless `must_reset_shared` is set.
  std::string hand_over(uint64_t new_user, const Settings& overrides);
  // Like hand_over(), but leaves the connection without a user.
  std::string clean();
  void record_setting(const std::string& name, const std::string& value);

  uint64_t user = 0;  // the client whose state the session may have, or 0
  Settings defaults;  // the reported settings at login
  Settings reported;  // their current values
  // The pool's statements that are prepared on this connection, by StatementDefinition::server_name.
  std::unordered_map<std::string, std::shared_ptr<StatementShape>> statements;
  // The overrides of the latest user. The meaning of a statement can depend on them, for example on TimeZone.
  std::optional<Settings> statement_settings;
  // The user may have replaced a statement, or may have had one analyzed under other settings, even if only within a
  // transaction. Each SessionReport can mean that.
  bool must_reset_shared = false;
  bool sends_reports = false;  // true after the first SessionReport
  bool is_reusable = true;     // if false, the connection is closed when its client returns it
};

}  // namespace helium::proxy
