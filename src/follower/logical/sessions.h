// Opens the SQL sessions of the logical mode. Errors: those of diff::Session.

#pragma once

#include <memory>
#include <string>
#include "diff/base/quote.h"
#include "diff/base/session.h"
#include "follower/base/source_connection.h"

namespace helium::follower::logical {

using diff::quote_identifier;
using diff::quote_literal;
using diff::Row;
using diff::Session;
using SessionPointer = std::unique_ptr<Session>;

Result<SessionPointer> open_session(const Parameters& parameters);

// A script that changes the source must begin with this statement.
inline const std::string kAllowWrites = "SET TRANSACTION READ WRITE;";

// Returns the FROM and WHERE clauses that read a relation as t. PostgreSQL refuses to parse them if a view has taken
// the name, so that the view's code never runs.
std::string from_relation(const std::string& name, uint32_t oid);

// The session is read-only by default. It waits only briefly for a lock, so that it gives up before a deadlock can end
// a transaction of the user.
Result<SessionPointer> open_source(const wire::SourceOptions& options);

// Runs the statements that `query` returns.
Status run_generated(Session& session, const std::string& query, const diff::Values& parameters = {});

// Returns whether the last statement has failed because of the schema or the rows, so that a retry would fail too.
bool was_rejected(const Session& session);

// Runs `work` in a savepoint. Returns false, and undoes it, if it returns false or a statement is rejected.
Result<bool> attempt(Session& session, const std::function<Result<bool>()>& work);
Result<bool> attempt(Session& session, const std::string& sql);

// Appends `item` to a list.
inline void add_item(std::string& list, std::string_view item, std::string_view separator = ", ") {
  (list += list.empty() ? "" : separator) += item;
}

// Returns the first names, and the number of the others.
std::string list_names(const std::vector<std::string>& names);

}  // namespace helium::follower::logical
