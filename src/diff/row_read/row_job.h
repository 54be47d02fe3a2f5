// The job "row", which reads one row and its xmin for a row history.
//
// Input:  {"job": "row", "connection": ..., "table": "public.t", "key": {"id": "12"}, "newest"?: TABLE}
// Result: {"table": TABLE or null, "next_xid": N, "row": {"xmin", "xmax", "fields": [FIELD]} or null}
//
// TABLE is {"oid", "schema", "name", "columns": [{"number", "name", "type"}]}. FIELD is {"number", "name", "value"},
// with a "digest" of the whole value if "value" has only its first kRowValueBytesMax bytes.
//
// "newest" is the TABLE of a later state. The table and its columns are then found by OID and number, so that renames
// do not matter, or else by name. The result has the column numbers of that later state. It has no table if the table
// or a key column did not exist yet. Without "newest", that is an error (kNotFound). A key that matches several rows is
// an error too (kInvalid).
#pragma once

#include <cstddef>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>

#include "common/base/result.h"

namespace helium::diff {

inline constexpr size_t kRowValueBytesMax = 10'000;

Result<nlohmann::json> run_row_job(const nlohmann::json& job);
// Returns the FIELD for a value. A truncated value does not end inside a UTF-8 character.
nlohmann::json describe_row_field(int number, const std::string& name, const std::optional<std::string>& value);

}  // namespace helium::diff
