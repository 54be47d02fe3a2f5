// Builds the API's JSON from a diff file. The API says "added", "changed" and "removed" where the file says insert,
// update and delete. The functions throw the errors of the reader.
#pragma once

#include <string>

#include "control/api/input.h"
#include "diff/file/diff_file.h"

namespace helium::api {

// Returns "schema.name", with each part in double quotes unless it consists of lowercase letters, digits and
// underscores.
std::string relation_name(const diff::Relation& relation);
// Returns "summary", "schema_changes", "tables", "sequences", "not_compared" and "statistics".
json diff_result_view(const diff::Summary& summary, json schema_changes);
// A value is cut after `value_bytes` bytes, but "changed_columns" compares the whole values.
json diff_row_view(const diff::DiffTable& table, const diff::RowChange& row, size_t value_bytes);

}  // namespace helium::api
