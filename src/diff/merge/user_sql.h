// Runs the SQL that changes the target's schema: a user's migration, or a generated script. Neither can end the merge's
// transaction, and the session has the merge's settings again afterwards. Errors: those of the session.

#pragma once

#include <string>
#include <string_view>

#include "diff/base/session.h"

namespace helium::diff::merge {

// Uses the settings of the database and the role, as a migration tool would.
Status run_migration(Session& session, const std::string& sql);
// Uses the settings with which the definitions were printed, but the database's search_path and time zone.
Status run_generated_script(Session& session, const std::string& sql);

// Replaces each statement BEGIN, START TRANSACTION or COMMIT with spaces. It is pure.
// Source: "Lexical Structure" in the PostgreSQL manual.
std::string without_begin_and_commit(std::string sql);

}  // namespace helium::diff::merge
