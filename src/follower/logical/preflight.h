// Finds what prevents or limits the logical mode. It changes nothing. Errors: those of the session.

#pragma once

#include <vector>
#include "follower/logical/tables.h"

namespace helium::follower::logical {

using Problems = std::vector<wire::SourceProblem>;

// With this risk, the follower also commits while some tables are behind the others.
inline constexpr const char* kStaleTables = "stale_tables";
bool accepts(const wire::SourceOptions& options, std::string_view risk);

// Adds the problems that are particular to the logical mode.
Status preflight(const wire::SourceOrder& order, wire::SourceCheck& check);

// Names the tables and sequences that cannot be read, and the tables that cannot be published. It is pure.
Problems table_problems(const Tables& tables, std::vector<std::string> unreadable_sequences,
                        const wire::SourceOptions& options);

// Returns kInvalid if the source has a schema whose name Helium uses in the target.
Status check_schema_names(Session& source);
// Returns a note for each kind of contents that is not copied.
Result<Problems> find_omitted_contents(Session& source);

// Returns a blocker for each way in which the source can still change.
Result<Problems> find_writers(Session& source);
// Returns the number of rows that the statistics count as inserted, updated or deleted.
Result<uint64_t> count_written_rows(Session& source);

}  // namespace helium::follower::logical
