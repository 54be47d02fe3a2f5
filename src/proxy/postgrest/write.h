// Writes the SQL that inserts, updates or deletes the rows of a request. The function is pure, and throws its errors.

#pragma once

#include "proxy/postgrest/select.h"

namespace helium::postgrest {

// An upsert counts the rows that it updates in this setting. The system column `xmax` would show them too, but views
// and partitioned tables cannot return it.
inline constexpr const char* kUpdatedRowsSetting = "helium_rest.updated_rows";

// Returns the statement without its RETURNING clause, and consumes the request's body. If the table has no key for an
// upsert, the preference `resolution` is removed from the request.
std::string write_statement(Request& request, const Source& root, const Names& primary_key, SqlBuilder& sql);

}  // namespace helium::postgrest
