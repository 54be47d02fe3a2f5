// Ways to read the tables of users that several jobs share. Errors: those of the session.

#pragma once

#include <memory>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>

#include "diff/base/session.h"

namespace helium::diff {

// Connects to a state that never changes, and begins a read-only transaction.
Result<std::unique_ptr<Session>> open_state(const nlohmann::json& connection);

// Returns COPY (query) TO STDOUT, in the form that lets the owner read tables with FORCE ROW LEVEL SECURITY on Helium's
// servers (compute/vfs/preload/postgres/tables/forced_row_security.h).
std::string copy_statement(const std::string& query);

// Runs a query that returns one row, and returns that row in COPY's text format. Returns nothing if the server reports
// an error, for example because the role may not read a table. The session must be in a transaction, which stays
// usable.
Result<std::optional<std::string>> try_read_line(Session& session, const std::string& query);

}  // namespace helium::diff
